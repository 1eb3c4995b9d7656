"""The version of raykube. It is in the lowest layer so that every package can import it."""

VERSION = "0.5.0"
