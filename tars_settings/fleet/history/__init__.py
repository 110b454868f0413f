"""The change history: past pushes, the local archive of journals behind it, and rollback planning."""

from tars_settings.fleet.history.log import PastPush as PastPush  # Public import path since 0.1.0.
