"""Impersonation with the constrained verbs and with the original `impersonate` verb."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any

import pytest
from api_fixture import RunningApi
from patience import eventually

PODS = "/api/v1/namespaces/default/pods"
SECRETS = "/api/v1/namespaces/default/secrets"
REVIEWS = "/apis/authentication.k8s.io/v1/selfsubjectreviews"
AUTHENTICATION = "authentication.k8s.io"


@pytest.fixture(scope="module")
def api(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Any]:
    folder = tmp_path_factory.mktemp("api")
    policy = folder / "audit.yaml"
    policy.write_text("apiVersion: audit.k8s.io/v1\nkind: Policy\nrules: [{level: Metadata}]\n")
    audit = {"policy": str(policy), "log": str(folder / "audit.log")}
    running = RunningApi(folder, audit=audit)
    yield running
    running.close()


def allow(api: Any, user: str, *rules: dict[str, Any]) -> None:
    """Grant the rules in all namespaces."""
    rbac = "/apis/rbac.authorization.k8s.io/v1"
    name = user.replace(":", "-")
    role = {"metadata": {"name": name}, "rules": list(rules)}
    assert api.json("POST", f"{rbac}/clusterroles", role)[0] == 201
    reference = {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": name}
    subjects = [{"apiGroup": "rbac.authorization.k8s.io", "kind": "User", "name": user}]
    binding = {"metadata": {"name": name}, "roleRef": reference, "subjects": subjects}
    assert api.json("POST", f"{rbac}/clusterrolebindings", binding)[0] == 201


def rule(verb: str, resource: str, *names: str, group: str = AUTHENTICATION) -> dict[str, Any]:
    found = {"verbs": [verb], "apiGroups": [group], "resources": [resource]}
    return found | ({"resourceNames": list(names)} if names else {})


def ask(api: Any, user: dict[str, str], path: str, **headers: str) -> tuple[int, Any]:
    sent = {f"Impersonate-{name.replace('_', '-')}": value for name, value in headers.items()}
    code, _, body = api.raw("GET", path, headers=sent, user=user)
    return code, json.loads(body)


def who(api: Any, user: dict[str, str], **headers: str) -> Any:
    """Return the user that the server sees, or its error message."""
    sent = {f"Impersonate-{name.replace('_', '-')}": value for name, value in headers.items()}
    sent["Content-Type"] = "application/json"
    code, _, body = api.raw("POST", REVIEWS, b"{}", sent, user)
    answer = json.loads(body)
    return answer["status"]["userInfo"] if code == 201 else answer["message"]


def test_a_constrained_permission_is_for_one_verb_on_one_resource(api: Any) -> None:
    allow(api, "tom", rule("list", "pods", group=""), rule("list", "secrets", group=""))
    allow(
        api,
        "helper",
        rule("impersonate:user-info", "users", "tom"),
        rule("impersonate-on:user-info:list", "pods", group=""),
    )
    helper = api.authority.issue("helper")
    assert ask(api, helper, SECRETS, User="tom")[1]["message"] == (
        'secrets is forbidden: User "helper" cannot impersonate-on:user-info:list resource '
        '"secrets" in API group "" in the namespace "default"'
    )
    code, answer = ask(api, helper, PODS, User="ann")
    assert code == 403
    assert answer["message"].startswith(
        'users.authentication.k8s.io "ann" is forbidden: User "helper" cannot '
        'impersonate:user-info resource "users" in API group "authentication.k8s.io"'
    )
    assert ask(api, helper, PODS)[0] == 403, "by itself it may not"


def test_unconstrained_impersonation_needs_no_other_permission(api: Any) -> None:
    allow(api, "proxy", rule("impersonate", "users", group=""))
    proxy = api.authority.issue("proxy")
    assert who(api, proxy, User="ann")["username"] == "ann"
    message = who(api, proxy, User="ann", Group="ops")
    assert message.startswith('groups "ops" is forbidden: User "proxy" cannot impersonate ')


def test_an_impersonated_node_is_in_the_nodes_group(api: Any) -> None:
    reviews = rule("impersonate-on:arbitrary-node:create", "selfsubjectreviews")
    allow(api, "agent", rule("impersonate:arbitrary-node", "nodes", "n1"), reviews)
    agent = api.authority.issue("agent")
    groups = ["system:nodes", "system:authenticated"]
    assert who(api, agent, User="system:node:n1") == {
        "username": "system:node:n1",
        "groups": groups,
    }
    assert 'nodes.authentication.k8s.io "n2" is forbidden' in who(api, agent, User="system:node:n2")


def token_of_pod(api: Any, account: str, node: str) -> str:
    """Return a token bound to a pod on the node."""
    space = "/api/v1/namespaces/default"
    api.json("POST", f"{space}/serviceaccounts", {"metadata": {"name": account}})
    api.json("POST", "/api/v1/nodes", {"metadata": {"name": node}})
    containers = [{"name": "c", "image": "i"}]
    spec = {"nodeName": node, "serviceAccountName": account, "containers": containers}
    assert api.json("POST", f"{space}/pods", {"metadata": {"name": "p"}, "spec": spec})[0] == 201
    asked = {"spec": {"boundObjectRef": {"apiVersion": "v1", "kind": "Pod", "name": "p"}}}
    code, answer = api.json("POST", f"{space}/serviceaccounts/{account}/token", asked)
    assert code == 201, answer
    return str(answer["status"]["token"])


def test_a_pod_may_impersonate_only_its_own_node(api: Any) -> None:
    reviews = rule("impersonate-on:associated-node:create", "selfsubjectreviews")
    account = "system:serviceaccount:default:agent"
    allow(api, account, rule("impersonate:associated-node", "nodes"), reviews)
    bearer = {"Authorization": f"Bearer {token_of_pod(api, 'agent', 'n1')}"}

    def become(node: str) -> Any:
        headers = {**bearer, "Impersonate-User": node, "Content-Type": "application/json"}
        return json.loads(api.raw("POST", REVIEWS, b"{}", headers, anonymous=True)[2])

    assert become("system:node:n1")["status"]["userInfo"]["username"] == "system:node:n1"
    assert become("system:node:n2")["reason"] == "Forbidden"


def test_constrained_impersonation_cannot_give_superuser_access(api: Any) -> None:
    everything = rule("*", "*", group="*")
    allow(api, "almost", rule("impersonate:user-info", "*"), everything | {
        "verbs": ["impersonate-on:user-info:create"]})  # fmt: skip
    almost = api.authority.issue("almost")
    assert who(api, almost, User="ann", Group="ops")["groups"] == ["ops", "system:authenticated"]
    message = who(api, almost, User="ann", Group="system:masters")
    assert message.endswith("impersonating the system:masters group is not allowed")


def test_the_audit_log_and_metrics_record_the_impersonation_mode(api: Any) -> None:
    who(api, api.admin, User="carl")

    def told() -> Any:
        events = map(json.loads, (api.folder / "audit.log").read_text().splitlines())
        return [e for e in events if e.get("impersonatedUser", {}).get("username") == "carl"]

    event = eventually(told)[0]
    assert event["authenticationMetadata"] == {"impersonationConstraint": "impersonate:user-info"}
    metrics = api.raw("GET", "/metrics")[2].decode()
    assert 'apiserver_impersonation_attempts_total{mode="user-info",decision="allowed"}' in metrics
