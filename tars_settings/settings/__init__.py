"""The `Settings` base class and its source chain: environment, local replica, defaults.

This package turns pushed values into valid pydantic objects. It never uses the network.
"""
