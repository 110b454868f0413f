"""Files on this host: the SQLite replica, the HMAC-sealed last-known-good copy, private files and locks."""
