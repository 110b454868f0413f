"""The sans-IO core: a last-writer-wins map over signed per-writer journals, replicated through retained messages.

The message formats and the reader's rules are here, the writer's rules in `writing`, and replication in `gossip`.

`Peer.handle(event, now)` returns effects. Nothing here does I/O, reads a clock or starts a thread. Labels such as J3
refer to the rules in `docs/reference/protocol.rst`.
"""
