"""How large things may be. What a person can exceed is also in the table of `docs/change/values.rst`."""

import sys

# Messages (PROTOCOL sections 2, 4 and 8)

MAX_JOURNAL_BYTES = 64_000
"""The largest message that every supported broker retains. The values that one writer sets in a scope must fit in."""
MAX_CONTENT_BYTES = 1_000_000
"""The largest content of a message after decompression."""
MAX_PACKET_BYTES = 256 * 1024
"""The largest packet that a broker may send to this process."""
MAX_LINES = 32
"""The lines that are read on one topic. A peer never writes more."""
MAX_NESTING = 64
"""The levels of nested arrays and objects in a line. JSON libraries have limits of their own, which differ."""
MAX_INTEGER = 2**53 - 1
"""The largest integer that every JSON library reads exactly. It limits epochs, times and versions."""
LATEST_UNIX_S = min(2**34, sys.maxsize)
"""The latest time that is shown. Windows knows no times after the year 3000, and 32-bit systems none after 2038."""
MAX_JOURNALS = 16
"""The journals of one writer and scope that exist side by side. Only a hostile writer has more (J5)."""
MAX_TOPIC_BYTES = 250_000
"""The size of the largest message that peers read. Only a hostile writer has larger journals (J5)."""

# Names and values

MAX_KEY_LENGTH = 128
MAX_REASON_LENGTH = 1_000
MAX_FILE_BYTES = 1_000_000
"""A file with values for a push."""
MAX_FILE_VALUES = 100_000
"""The values in such a file, with those inside of lists and objects. Anchors in YAML can stand for many."""

# What workers report. Any member of the fleet can write these messages.

MAX_STATUS_ITEMS = 32
"""The problems, refusals, schemas and groups in the status of a worker."""
MAX_STATUS_KEYS = 1024
"""The journals and overridden keys in the status of a worker."""
MAX_SHADOWS = 256
"""The values in a status that a stronger scope overrides. With more, operators work them out from the journals."""
MAX_STATUS_TEXT_LENGTH = 300
MAX_SCHEMA_BYTES = 60_000
"""The compressed schema of a settings class. A larger one does not fit into one message of every broker."""
MAX_SCHEMA_PARTS = 30_000
MAX_SETTINGS = 10_000
"""The settings of a service that operators see."""
MAX_OPTIONS = 20
"""The members of a union that are looked at."""

# Files in the state directory

MAX_PROCESSES = 1_000
"""The workers of one service and host that get a number. A file system can refuse every lock as if it were taken."""
MAX_STORED_PAYLOAD_BYTES = 1_100_000
"""No valid message is larger (M1). Larger ones are not stored."""
