"""Replication through retained messages: catching up with the broker, and republishing what it has lost."""
