"""Validating the fleet's values with a settings class, and choosing which ones to reject. Start at `resolution`."""
