"""Encodes and decodes objects as JSON, YAML and protobuf.

Malformed input raises `errors.BadRequest`. Strict decoding, defaulting and validation happen
elsewhere.
"""
