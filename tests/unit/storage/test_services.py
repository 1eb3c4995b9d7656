"""Defaulting and validation of a Service's addresses."""

from __future__ import annotations

import copy
from collections.abc import Sequence
from typing import Any

import pytest

from cluster.machinery.builtin import service_families
from cluster.machinery.builtin.service import ServiceStrategy

STRATEGY = ServiceStrategy()
ONE, BOTH = ("IPv4",), ("IPv4", "IPv6")
FREE = {"IPv4": "127.2.0.5", "IPv6": "fd00::5"}
PODS = {"selector": {"a": "b"}}


def tried(
    old: dict[str, Any] | None, families: Sequence[str], **spec: Any
) -> tuple[dict[str, Any], list[str]]:
    """The Service's spec, and what is wrong with it."""
    new = {"metadata": {}, "spec": {"type": "ClusterIP", **copy.deepcopy(spec)}}
    before = None if old is None else {"metadata": {}, "spec": old}
    if before is not None:
        STRATEGY.prepare_update(new, before)
    causes = STRATEGY.assign(new, before, lambda _kind, family="": FREE.get(family, ""), families)
    if before is not None and not causes:
        service_families.check_change(new["spec"], before["spec"], causes)
    return new["spec"], [f"{cause.field}: {cause.message}" for cause in causes]


def assigned(
    old: dict[str, Any] | None = None, families: Sequence[str] = ONE, **spec: Any
) -> dict[str, Any]:
    made, wrong = tried(old, families, **spec)
    assert not wrong
    return made


def stack(spec: dict[str, Any]) -> tuple[str, list[str], list[str]]:
    return spec["ipFamilyPolicy"], spec["ipFamilies"], spec["clusterIPs"]


def test_old_clients_set_cluster_ip_and_new_clients_also_set_cluster_ips() -> None:
    spec = assigned(**PODS, clusterIP="127.2.0.9")
    assert stack(spec) == ("SingleStack", ["IPv4"], ["127.2.0.9"])
    assert assigned(**PODS, clusterIP="127.2.0.9", clusterIPs=["127.2.0.9"]) == spec
    (told,) = tried(None, ONE, **PODS, clusterIPs=["127.2.0.9"])[1]
    assert told.endswith("must be empty when `clusterIP` is not specified")


V4, V6, OLD_V4 = "127.2.0.5", "fd00::5", "127.2.0.9"


@pytest.mark.parametrize(
    ("families", "given", "policy", "got"),
    [
        (ONE, {}, "SingleStack", {"IPv4": V4}),
        (BOTH, {}, "SingleStack", {"IPv4": V4}),
        (("IPv6", "IPv4"), {}, "SingleStack", {"IPv6": V6}),
        (BOTH, {"ipFamilies": ["IPv6"]}, "SingleStack", {"IPv6": V6}),
        (ONE, {"ipFamilyPolicy": "PreferDualStack"}, "PreferDualStack", {"IPv4": V4}),
        (BOTH, {"ipFamilyPolicy": "PreferDualStack"}, "PreferDualStack", {"IPv4": V4, "IPv6": V6}),
        (BOTH, {"ipFamilyPolicy": "RequireDualStack", "ipFamilies": ["IPv6"]}, "RequireDualStack",
         {"IPv6": V6, "IPv4": V4}),
        (BOTH, {"ipFamilyPolicy": "RequireDualStack", "clusterIP": "fd00::9"},
         "RequireDualStack", {"IPv6": "fd00::9", "IPv4": V4}),
    ],
)  # fmt: skip
def test_a_service_gets_an_address_of_each_family_that_it_asks_for(
    families: Sequence[str], given: dict[str, Any], policy: str, got: dict[str, str]
) -> None:
    assert stack(assigned(None, families, **PODS, **given)) == (policy, [*got], [*got.values()])


@pytest.mark.parametrize(
    ("families", "given", "message"),
    [
        (ONE, {"ipFamilyPolicy": "RequireDualStack"}, 'spec.ipFamilyPolicy: Invalid value: '
         '"RequireDualStack": this cluster is not configured for dual-stack services'),
        (ONE, {"ipFamilies": ["IPv6"]},
         'spec.ipFamilies[0]: Invalid value: "IPv6": not configured on this cluster'),
        (ONE, {"clusterIP": "fd00::9"}, 'spec.clusterIPs[0]: Invalid value: ["fd00::9"]: '
         "IPv6 is not configured on this cluster"),
        (BOTH, {"ipFamilies": ["IPv4", "IPv6"]}, 'spec.ipFamilyPolicy: Invalid value: '
         """"SingleStack": must be 'RequireDualStack' or 'PreferDualStack' when multiple IP """
         "families are specified"),
        (BOTH, {"ipFamilies": ["IPv6"], "clusterIP": V4}, "spec.clusterIPs[0]: Invalid value: "
         f'"{V4}": expected an IPv6 value as indicated by `ipFamilies[0]`'),
        (BOTH, {"clusterIP": V4, "clusterIPs": [OLD_V4]}, "spec.clusterIPs: Invalid value: "
         f'["{OLD_V4}"]: first value must match `clusterIP`'),
        (BOTH, {"ipFamilyPolicy": "PreferDualStack", "clusterIP": V4, "clusterIPs": [V4, OLD_V4]},
         f'spec.clusterIPs: Invalid value: ["{V4}","{OLD_V4}"]: may specify no more than one IP '
         "for each IP family"),
    ],
)  # fmt: skip
def test_unavailable_ip_families_are_rejected(
    families: Sequence[str], given: dict[str, Any], message: str
) -> None:
    assert tried(None, families, **PODS, **given)[1] == [message]


def test_the_ip_family_policy_alone_adds_and_removes_the_second_address() -> None:
    single = assigned(None, BOTH, **PODS)
    double = assigned(single, BOTH, **single | {"ipFamilyPolicy": "PreferDualStack"})
    assert stack(double) == ("PreferDualStack", ["IPv4", "IPv6"], [V4, V6])
    claimed = {claim.rpartition("/")[2] for claim in STRATEGY.claims({"spec": double})}
    assert claimed == {V4, V6}
    back = assigned(double, BOTH, **double | {"ipFamilyPolicy": "SingleStack"})
    assert stack(back) == ("SingleStack", ["IPv4"], [V4])
    _, wrong = tried(double, BOTH, **double | {"clusterIPs": [V4]})
    told = "must be 'SingleStack' to release the secondary cluster IP"
    assert wrong == [f'spec.ipFamilyPolicy: Invalid value: "PreferDualStack": {told}']
    _, wrong = tried(double, BOTH, **double | {"clusterIPs": [V4, "fd00::7"]})
    assert wrong == [
        f'spec.clusterIPs[1]: Invalid value: ["{V4}","fd00::7"]: may not change once set'
    ]


def test_a_cluster_that_gets_a_second_family_changes_no_service_by_itself() -> None:
    """Invariant: A Service gains or loses an IP family only through its own policy.

    Implemented in `service_families.settle`.
    """
    prefers = assigned(None, ONE, **PODS, ipFamilyPolicy="PreferDualStack")
    assert assigned(prefers, BOTH, **prefers) == prefers
    plain = assigned(None, ONE, **PODS)
    assert assigned(plain, BOTH, **plain) == plain


def test_a_headless_service_without_a_selector_has_both_families() -> None:
    spec = assigned(clusterIP="None")
    assert stack(spec) == ("RequireDualStack", ["IPv4", "IPv6"], ["None"])
    old = {**spec, "ipFamilies": ["IPv4"], "ipFamilyPolicy": "SingleStack"}
    assert stack(assigned(old, clusterIP="None")) == ("SingleStack", ["IPv4"], ["None"])
    with_pods = assigned(None, BOTH, **PODS, clusterIP="None", ipFamilyPolicy="PreferDualStack")
    assert stack(with_pods) == ("PreferDualStack", ["IPv4", "IPv6"], ["None"])


def test_an_old_client_cannot_change_the_cluster_ip() -> None:
    old = assigned(clusterIP="127.2.0.9")
    spec, wrong = tried(old, ONE, clusterIP="127.2.0.7", clusterIPs=["127.2.0.9"])
    assert spec["clusterIPs"] == ["127.2.0.7"]
    assert wrong == ['spec.clusterIPs[0]: Invalid value: ["127.2.0.7"]: may not change once set']


def test_a_load_balancer_has_a_health_check_port_while_its_policy_is_local() -> None:
    local = {"type": "LoadBalancer", "externalTrafficPolicy": "Local"}
    old = {"clusterIP": "127.2.0.9", "clusterIPs": ["127.2.0.9"], **local}
    old["healthCheckNodePort"] = 31000
    assert assigned(old, **local)["healthCheckNodePort"] == 31000
    assert "spec.healthCheckNodePort" in STRATEGY.claims({"spec": old}).values()
    elsewhere = local | {"externalTrafficPolicy": "Cluster", "healthCheckNodePort": 31000}
    assert "healthCheckNodePort" not in assigned(old, **elsewhere)
