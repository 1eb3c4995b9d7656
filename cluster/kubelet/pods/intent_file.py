"""Keeps a pod's intent in `DATA/pods/UID/intent.json`, for the next kubelet.

The file is disposable: a power cut also stops the containers, and `recovery` rebuilds the records.
"""

from __future__ import annotations

import logging
import os
from dataclasses import asdict

from actors import state_files
from cluster.kubelet.pods.intent import Attempt, ForcedTermination, KillReason, PodIntent
from cluster.machinery.meta import Object

log = logging.getLogger(__name__)


class IntentFile:
    """Holds one pod's current `intent`. A failing disk must not keep the pod from stopping, so I/O
    errors are only logged.
    """

    def __init__(self, data_dir: str, uid: str) -> None:
        self._path = os.path.join(data_dir, "pods", uid, "intent.json")
        self.intent = PodIntent()
        try:
            self.intent = state_files.read_disposable_json(self._path, _decode) or self.intent
        except OSError as error:
            log.warning("failed to read %s, using the pod's status instead: %s", self._path, error)

    def record(self, intent: PodIntent) -> None:
        if intent == self.intent:
            return
        self.intent = intent
        try:
            os.makedirs(os.path.dirname(self._path), exist_ok=True)
            state_files.write_disposable_json(self._path, _encode(intent))
        except OSError as error:
            log.warning("failed to write %s, check the node's disk: %s", self._path, error)


def _encode(intent: PodIntent) -> Object:
    return {
        "attempts": [
            {"name": name, "number": number} | asdict(attempt)
            for (name, number), attempt in intent.attempts.items()
        ],
        "generation": intent.generation,
        "deadline_s": intent.deadline_s,
        "forced": asdict(intent.forced) if intent.forced else None,
        "is_inherited": intent.is_inherited,
    }


def _decode(record: Object) -> PodIntent:
    attempts = {
        (entry["name"], int(entry["number"])): Attempt(
            entry["image"],
            int(entry["generation"]),
            KillReason(entry["kill_reason"]) if entry["kill_reason"] else None,
            float(entry["kill_deadline_s"]),
        )
        for entry in record["attempts"]
    }
    return PodIntent(
        attempts,
        int(record["generation"]),
        None if record["deadline_s"] is None else float(record["deadline_s"]),
        ForcedTermination(**record["forced"]) if record["forced"] else None,
        bool(record.get("is_inherited", True)),
    )
