"""Past pushes: the change history, the journals that operators archive for it, and rollback planning."""

from tars_settings.fleet.history.log import PastPush as PastPush  # a released import path
