"""The file in which a pod's intent survives a restart of the kubelet."""

from __future__ import annotations

from cluster.kubelet.pods.intent import Attempt, ForcedTermination, KillReason, PodIntent
from cluster.kubelet.pods.intent_file import IntentFile

INTENT = PodIntent(
    {("a", 3): Attempt("x", 1, KillReason.RESIZE, 7.5), ("b", 0): Attempt("y", 2)},
    generation=2,
    deadline_s=9.5,
    forced=ForcedTermination("Evicted", "low on memory", 5.0),
)


def test_the_next_kubelet_reads_every_field(tmp_path):
    IntentFile(str(tmp_path), "uid").record(INTENT)
    assert IntentFile(str(tmp_path), "uid").intent == INTENT


def test_an_unusable_file_is_reported_and_the_intent_stays_in_memory(tmp_path, caplog):
    (tmp_path / "pods/uid/intent.json").mkdir(parents=True)
    file = IntentFile(str(tmp_path), "uid")
    file.record(INTENT)
    assert file.intent == INTENT
    assert "failed to write" in caplog.text
