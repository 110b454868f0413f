"""The version of this library."""

VERSION = "0.5.0"
"""The package is built with it. Programs made by PyInstaller have the module, but no metadata of packages."""
