"""The life of a push: preparing the delta, publishing it, waiting for acknowledgements, and its result."""

# Released import paths.
from tars_settings.fleet.push.pending import PushResult as PushResult
from tars_settings.fleet.push.pending import WorkerKey as WorkerKey
