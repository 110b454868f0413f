"""What the wire format needs only because older releases share the fleet. A reader of the core can skip it.

`entry_encoding`, `identifiers` and `entries` let releases before 0.5.0 handle dict entries, such as `quotas.kitchen-2`.
`markers` lets them recognise rollbacks and canaries.
"""
