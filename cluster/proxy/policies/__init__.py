"""NetworkPolicies: each node lets through what they allow its own pods. Others pay no heed.

`pods` says whom selectors mean, `rules` what a policy adds to the node's table (both pure),
`table` applies the rules, and `server` follows the API.
"""
