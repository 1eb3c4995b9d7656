"""The expected effects of a logout are those of logind.conf(5)."""

import pytest

from cluster.rootless import logout

DEBIAN = {"Name": "ada", "Linger": "no", "KillUserProcesses": "no", "RemoveIPC": "yes"}


@pytest.mark.parametrize(
    ("changes", "is_in_session", "has_namespaces", "cause"),
    [
        ({}, True, True, ""),
        ({}, True, False, "RemoveIPC"),
        ({"RemoveIPC": "no"}, True, False, ""),
        ({}, False, True, "service manager"),
        ({"Linger": "yes", "KillUserProcesses": "yes"}, False, False, ""),
        ({"Linger": "yes", "KillUserProcesses": "yes"}, True, True, "KillUserProcesses"),
        ({"KillExcludeUsers": "root ada", "KillUserProcesses": "yes"}, True, True, ""),
        ({"KillOnlyUsers": "ada"}, True, True, "KillUserProcesses"),
    ],
)
def test_a_warning_names_the_cause(changes, is_in_session, has_namespaces, cause) -> None:
    text = logout.effect(
        DEBIAN | changes, is_in_session=is_in_session, has_namespaces=has_namespaces
    )
    assert cause in text
    assert bool(text) == bool(cause)


def test_a_silent_logind_is_no_evidence_that_a_cluster_survives() -> None:
    assert "may stop" in logout.effect({}, is_in_session=True, has_namespaces=True)
