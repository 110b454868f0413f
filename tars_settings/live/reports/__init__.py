"""What a worker tells operators: its status, and its responses to queries.

- `status_builder` and `status_publisher`: what the status says, and when it is published.
- `status_readback`: checking that the broker still holds the worker's status, and detecting a name clash.
- `query_responder`: responding to queries, including pre-flight validation.
- `inputs_for_check`: the local values that a query for `check` receives.
- `startup_reads`: the settings that a response names as read only at startup.
"""
