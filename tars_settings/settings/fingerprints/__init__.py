"""Digests of a settings class's source code. Workers publish them, and only `check` reads them."""
