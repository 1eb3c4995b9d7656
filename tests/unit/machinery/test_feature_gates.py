"""Feature gates and `--runtime-config`: each setting is honoured, reported or rejected."""

import pytest

from cluster.machinery import feature_gates, runtime_config
from cluster.machinery.builtin import table

BETA = "admissionregistration.k8s.io/v1beta1"


def test_default_values_are_accepted_without_a_warning():
    defaults = {name: gate.default for name, gate in feature_gates.GATES.items()}
    assert feature_gates.check(defaults, whole_cluster=True) == []
    assert feature_gates.disabled_admission_plugins(defaults) == set()


def test_gates_are_parsed_like_upstreams_flag():
    assert feature_gates.parse(" A = true,B=0,,A=F") == {"A": False, "B": False}
    with pytest.raises(ValueError, match="feature gate A: expected =true or =false"):
        feature_gates.parse("A")


@pytest.mark.parametrize(
    ("gates", "message"),
    [
        ({"WatchLists": True}, "did you mean WatchList"),
        ({"SidecarContainers": False}, "locked"),
        ({"HPAScaleToZero": True}, "unsupported feature gates: HPAScaleToZero=true"),
        ({"AllAlpha": True}, r"and \d+ more"),
        ({"WatchList": "false"}, "expected true or false"),
    ],
)
def test_a_gate_that_would_change_results_is_rejected(gates, message):
    with pytest.raises(ValueError, match=message):
        feature_gates.check(gates, whole_cluster=False)


def test_a_kubelet_gate_is_rejected_only_where_kubelets_run():
    (warning,) = feature_gates.check({"MemoryQoS": True}, whole_cluster=False)
    assert "MemoryQoS=true" in warning
    with pytest.raises(ValueError, match="MemoryQoS=true"):
        feature_gates.check({"MemoryQoS": True}, whole_cluster=True)
    (warning,) = feature_gates.check({"EventedPLEG": True}, whole_cluster=True)
    assert "EventedPLEG=true" in warning


def test_a_named_gate_overrides_all_beta_in_any_order():
    name = "PodTopologyLabelsAdmission"
    assert feature_gates.disabled_admission_plugins({"AllBeta": False}) == {"PodTopologyLabels"}
    assert not feature_gates.disabled_admission_plugins({name: True, "AllBeta": False})
    assert not feature_gates.disabled_admission_plugins({"AllBeta": False, name: True})


def resolved(text):
    return runtime_config.resolve(runtime_config.parse(text))


def test_the_most_specific_runtime_config_entry_wins():
    served, warnings = resolved(f"{BETA}/mutatingadmissionpolicies=false,{BETA},api/beta=false")
    assert (served, warnings) == ([f"{BETA}/mutatingadmissionpolicybindings"], [])
    assert len(table.served(served)) == len(table.served()) + 1


def test_api_all_names_the_versions_that_are_not_served():
    served, (warning,) = resolved("api/all=true")
    assert set(served) == set(table.OPTIONAL)
    assert "scheduling.k8s.io/v1alpha2/podgroups" in warning


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("batch/v1=false", "cannot be disabled"),
        ("batch/v1beta9=true", "no such API"),
        ("scheduling.k8s.io/v1alpha2", "does not serve"),
        ("api/all=yes", "expected =true or =false"),
    ],
)
def test_runtime_config_that_cannot_be_honoured_is_rejected(text, message):
    with pytest.raises(ValueError, match=message):
        resolved(text)
