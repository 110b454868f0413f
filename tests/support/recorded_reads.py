"""Access to the recording of reads. A redesign of it changes only this module."""

from pydantic import BaseModel

from tars_settings.settings import reads


def forget_reads() -> None:
    """Remove all hooks and their records, as in a new process."""
    for hook in reads._hooks.values():
        hook.remove()
    reads._hooks.clear()


def is_hooked(model: type[BaseModel]) -> bool:
    """Return whether reading an attribute of a class runs code of the library."""
    return getattr(model.__getattribute__, "__module__", None) == reads.__name__
