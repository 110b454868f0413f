"""The version of this library."""

VERSION = "0.22.0"
"""The source of the package version. It is a constant because PyInstaller bundles omit package metadata."""
