"""Fill the local cache while an image is built.

`fetch` only logs a warning if the broker is unreachable or a temporary override is in effect. Either would leave the
wrong values in the image, so any warning fails the build.
"""

import logging
import sys
from logging.handlers import BufferingHandler

from app_settings import AppSettings

from tars_settings import fetch

warnings = BufferingHandler(capacity=1000)
logging.getLogger("tars_settings").addHandler(warnings)
fetch(AppSettings, timeout_s=30)
if warnings.buffer:
    sys.exit("\n".join(record.getMessage() for record in warnings.buffer))
