"""A class with models in a dict. Old releases read this file, too: it imports public names only."""

from pydantic import BaseModel

from tars_settings import Settings


class Microphone(BaseModel):
    gain: int = 10


class StudioSettings(Settings, service="studio"):
    mics: dict[str, Microphone] = {}
