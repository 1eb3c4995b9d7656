"""NetworkPolicy enforcement. Each node filters the traffic of its own pods.

`pods` resolves selectors, `rules` generates the nftables objects, `table` applies them, and
`server` watches the API.
"""
