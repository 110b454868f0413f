"""The network side of a process: the background thread that drives the protocol, MQTT sessions, reconnects and forks.

It knows nothing about settings classes or operators, which plug in as a `ClientHandler`.
"""
