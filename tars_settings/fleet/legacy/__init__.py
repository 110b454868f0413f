"""Where workers and operators of older releases disagree with this one about dict entries."""
