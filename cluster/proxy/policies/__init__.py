"""NetworkPolicy enforcement. Each node filters the traffic of its own pods.

`pods` resolves selectors and `rules` generates the nftables objects (both pure). `table` applies
the rules, and `server` watches the API.
"""
