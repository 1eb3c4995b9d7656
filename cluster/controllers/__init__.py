"""The controllers, grouped by topic, and their common framework.

`framework` runs a controller, `manager` runs the built-in controllers, and `program` runs users'
controllers. The other modules here hold code that several groups share.
"""
