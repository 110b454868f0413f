"""The stages of a push: preparing the delta, signing and publishing it, and collecting acknowledgements."""

# Released import paths.
from tars_settings.fleet.push.result import PushResult as PushResult
from tars_settings.fleet.push.result import WorkerKey as WorkerKey
