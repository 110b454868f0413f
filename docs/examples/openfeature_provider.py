"""An OpenFeature provider that exposes a worker's settings as feature flags."""

from functools import reduce
from operator import getitem

from openfeature.event import ProviderEventDetails
from openfeature.exception import FlagNotFoundError
from openfeature.flag_evaluation import FlagResolutionDetails, Reason
from openfeature.provider import AbstractProvider, Metadata


class SettingsProvider(AbstractProvider):
    def __init__(self, live):
        super().__init__()
        self._live = live
        details = ProviderEventDetails()
        live.on_change(lambda _: self.emit_provider_configuration_changed(details))

    def get_metadata(self):
        return Metadata("tars-settings")

    def _resolve(self, flag_key, default_value, evaluation_context=None):
        settings = self._live.current.model_dump(mode="json")
        try:
            value = reduce(getitem, flag_key.split("."), settings)
        except KeyError, TypeError:
            raise FlagNotFoundError(f"there is no setting {flag_key}") from None
        return FlagResolutionDetails(value, reason=Reason.STATIC)

    resolve_boolean_details = resolve_string_details = _resolve
    resolve_integer_details = resolve_float_details = _resolve
    resolve_object_details = _resolve
