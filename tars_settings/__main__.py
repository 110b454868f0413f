"""The entry point for `python -m tars_settings`, equivalent to the `tars-settings` command."""

from tars_settings.cli import main

if __name__ == "__main__":
    main()
