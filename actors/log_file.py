"""Writes a process's log to a size-limited file, and keeps one rotated backup."""

from __future__ import annotations

import logging
import logging.handlers
import os

SIZE_MAX_BYTES = 16 * 1024 * 1024


def log_to_file(path: str) -> logging.Handler:
    """Send this process's log records to `path`, until `close_log` gets the result."""
    os.makedirs(os.path.dirname(path), mode=0o700, exist_ok=True)
    handler = logging.handlers.RotatingFileHandler(
        path, maxBytes=SIZE_MAX_BYTES, backupCount=1, delay=False
    )
    handler.setFormatter(
        logging.Formatter("%(asctime)s.%(msecs)03d %(levelname).1s %(name)s %(message)s", "%FT%T")
    )
    root = logging.getLogger()
    root.addHandler(handler)
    root.setLevel(os.environ.get("RAYKUBE_LOG_LEVEL", "INFO"))
    return handler


def close_log(handler: logging.Handler) -> None:
    logging.getLogger().removeHandler(handler)
    handler.close()
