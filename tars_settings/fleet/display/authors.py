"""How the author of a push is named."""

from tars_settings.fleet.snapshot.snapshot import FleetSnapshot
from tars_settings.text import Authored, author

FIRST_WRITER = "operator"
"""The name of the writer key that `init` creates."""


def format_user(snapshot: FleetSnapshot, push: Authored) -> str:
    """Format the author of a push, without the name of the key that `init` creates.

    If the user's name is also the name of a writer key, the signing key's name is shown after all. Otherwise the push
    would seem to be signed by that other key, although the user's name is not authenticated.
    """
    is_key_name = any(writer.name == push.by for writer in snapshot.pushes.store.trust.writers.values())
    if push.by and push.writer == FIRST_WRITER and not is_key_name:
        return push.by
    return author(push)
