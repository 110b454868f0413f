"""What a settings object holds besides its inputs: generated, cached and application-assigned values."""
