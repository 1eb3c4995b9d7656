from __future__ import annotations

import asyncio

import pytest

from cluster.controllers.garbage_collection import garbage_collector
from cluster.machinery import meta, resources, status


def configmap(name, *owners, namespace="default", finalizers=()):
    references = [meta.owner_reference(owner) for owner in owners]
    metadata = {"name": name, "namespace": namespace, "ownerReferences": references}
    metadata["finalizers"] = list(finalizers)
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {}}


async def family(plane, *, finalizers=()):
    owner = await plane.client.create("configmaps", configmap("owner"))
    child = configmap("child", owner, finalizers=finalizers)
    return owner, await plane.client.create("configmaps", child)


def test_background_deletion_deletes_dependents_after_the_owner(control_plane):
    async def test(plane):
        await plane.manager()
        _, child = await family(plane)
        await plane.client.create("configmaps", configmap("grandchild", child))
        await plane.client.delete("configmaps", "owner", "default", propagation="Background")
        for name in ("owner", "child", "grandchild"):
            await plane.gone("configmaps", name)

    control_plane(test)


def test_foreground_deletion_waits_for_the_dependents(control_plane):
    async def test(plane):
        await plane.manager()
        await family(plane, finalizers=["example.com/hold"])
        await plane.client.delete("configmaps", "owner", "default", propagation="Foreground")

        async def child_ends():
            child = await plane.client.get("configmaps", "child", "default")
            return child["metadata"].get("deletionTimestamp")

        await plane.until(child_ends)
        owner = await plane.client.get("configmaps", "owner", "default")
        assert owner["metadata"]["finalizers"] == ["foregroundDeletion"]
        release = {"metadata": {"finalizers": None}}
        await plane.client.patch("configmaps", "child", release, "default")
        await plane.gone("configmaps", "child")
        await plane.gone("configmaps", "owner")

    control_plane(test)


async def non_blocking_family(plane):
    """Create a child that does not block its owner, and a grandchild that blocks the child."""
    owner = await plane.client.create("configmaps", configmap("owner"))
    child = configmap("child", owner)
    child["metadata"]["ownerReferences"][0]["blockOwnerDeletion"] = False
    child = await plane.client.create("configmaps", child)
    grandchild = configmap("grandchild", child, finalizers=["example.com/hold"])
    await plane.client.create("configmaps", grandchild)


def test_a_foreground_deletion_passes_through_a_dependent_whose_own_check_is_late(
    control_plane, monkeypatch
):
    reconcile = garbage_collector.GarbageCollector.reconcile

    async def check_only_owner(collector, key):
        node = collector._graph.get(key)
        return await reconcile(collector, key) if node and node.name == "owner" else None

    monkeypatch.setattr(garbage_collector.GarbageCollector, "reconcile", check_only_owner)

    async def test(plane):
        await plane.manager()
        await non_blocking_family(plane)
        await plane.client.delete("configmaps", "owner", "default", propagation="Foreground")
        await plane.gone("configmaps", "owner")
        child = await plane.client.get("configmaps", "child", "default")
        assert child["metadata"].get("finalizers") == ["foregroundDeletion"]

    control_plane(test)


def test_a_non_blocking_dependent_whose_deletion_hangs_does_not_keep_its_owner(
    control_plane, monkeypatch
):
    async def hang(*_):
        await asyncio.Event().wait()

    monkeypatch.setattr(garbage_collector.GarbageCollector, "_delete", hang)

    async def test(plane):
        await plane.manager()
        await non_blocking_family(plane)
        await plane.client.delete("configmaps", "owner", "default", propagation="Foreground")
        await plane.gone("configmaps", "owner")

    control_plane(test)


def test_orphaning_leaves_the_dependents_without_an_owner(control_plane):
    async def test(plane):
        await plane.manager()
        await family(plane)
        await plane.client.delete("configmaps", "owner", "default", propagation="Orphan")
        await plane.gone("configmaps", "owner")
        child = await plane.client.get("configmaps", "child", "default")
        assert not child["metadata"].get("ownerReferences")

    control_plane(test)


def test_a_dependent_stays_while_one_of_its_owners_does(control_plane):
    async def test(plane):
        await plane.manager()
        one = await plane.client.create("configmaps", configmap("one"))
        two = await plane.client.create("configmaps", configmap("two"))
        child = configmap("child", one)
        child["metadata"]["ownerReferences"].append(meta.owner_reference(two, controller=False))
        await plane.client.create("configmaps", child)
        await plane.client.delete("configmaps", "one", "default", propagation="Background")

        async def one_owner():
            found = await plane.client.get("configmaps", "child", "default")
            return [r["name"] for r in found["metadata"]["ownerReferences"]] == ["two"]

        await plane.until(one_owner)

    control_plane(test)


def test_an_object_whose_owner_never_existed_is_deleted(control_plane):
    async def test(plane):
        await plane.manager()
        ghost = configmap("ghost") | {"metadata": {"name": "ghost", "uid": "no-such-uid"}}
        await plane.client.create("configmaps", configmap("child", ghost))
        await plane.gone("configmaps", "child")

    control_plane(test)


@pytest.mark.parametrize("with_finalizer", [False, True])
def test_deleting_a_namespace_deletes_its_content(control_plane, make, with_finalizer):
    async def test(plane):
        await plane.manager()
        await plane.run_pods()
        namespace = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "extra"}}
        await plane.client.create("namespaces", namespace)
        held = ["example.com/hold"] if with_finalizer else []
        await plane.client.create(
            "configmaps", configmap("held", namespace="extra", finalizers=held)
        )
        deployment = make.deployment()
        deployment["metadata"]["namespace"] = "extra"
        await plane.client.create("deployments.apps", deployment)

        async def furnished():
            pods = await plane.items("pods", "extra")
            accounts = await plane.items("serviceaccounts", "extra")
            bundles = await plane.items("configmaps", "extra")
            return len(pods) == 3 and len(accounts) == 1 and len(bundles) == 2

        await plane.until(furnished)
        await plane.client.delete("namespaces", "extra")
        if with_finalizer:

            async def told():
                found = await plane.client.get("namespaces", "extra")
                condition = meta.condition(found, "NamespaceFinalizersRemaining") or {}
                return "example.com/hold in 1 resource" in condition.get("message", "")

            await plane.until(told)
            release = {"metadata": {"finalizers": None}}
            await plane.client.patch("configmaps", "held", release, "extra")
        await plane.gone("namespaces", "extra", "")
        assert await plane.items("configmaps", "extra") == []

    control_plane(test)


@pytest.mark.parametrize(
    ("function", "condition"),
    [
        ("cluster.controllers.discovery.served", "NamespaceDeletionDiscoveryFailure"),
        ("cluster.client.Client.delete_collection", "NamespaceDeletionContentFailure"),
    ],
)
def test_a_namespace_stays_until_all_its_content_is_known_to_be_deleted(
    control_plane, monkeypatch, function, condition
):
    async def fail(*_arguments, **_options):
        raise status.forbidden(resources.find("v1/configmaps"), "", "refused by the test")

    async def test(plane):
        async def is_reported():
            return meta.condition_is(await plane.client.get("namespaces", "extra"), condition)

        await plane.manager(controllers=["namespace"])
        await plane.client.create("namespaces", {"metadata": {"name": "extra"}})
        await plane.client.create("configmaps", configmap("content", namespace="extra"))
        with monkeypatch.context() as patch:
            patch.setattr(function, fail)
            await plane.client.delete("namespaces", "extra")
            await plane.until(is_reported)
            assert await plane.items("configmaps", "extra")
        await plane.gone("namespaces", "extra", "")
        assert await plane.items("configmaps", "extra") == []

    monkeypatch.setattr("cluster.controllers.garbage_collection.namespace.FAILED_S", 0.1)
    control_plane(test)


def test_owners_that_own_each_other_are_deleted_in_the_foreground(control_plane):
    async def test(plane):
        await plane.manager(controllers=["garbage-collector"])
        owner, child = await family(plane)
        cycle = {"metadata": {"ownerReferences": [meta.owner_reference(child)]}}
        await plane.client.patch("configmaps", "owner", cycle, "default")
        await plane.client.delete("configmaps", "owner", "default", propagation="Foreground")
        for each in (owner, child):
            await plane.gone("configmaps", meta.name(each))

    control_plane(test)


def test_a_collected_dependent_with_the_orphan_finalizer_keeps_its_own_dependents(control_plane):
    async def test(plane):
        await plane.manager(controllers=["garbage-collector"])
        _, child = await family(plane, finalizers=["orphan"])
        await plane.client.create("configmaps", configmap("grandchild", child))
        # The collector has seen the grandchild once it has collected a later object.
        missing = child | {"metadata": {"name": "missing", "uid": "missing"}}
        await plane.client.create("configmaps", configmap("marker", missing))
        await plane.gone("configmaps", "marker")
        await plane.client.delete("configmaps", "owner", "default")
        await plane.gone("configmaps", "child")
        kept = await plane.client.get("configmaps", "grandchild", "default")
        assert not kept["metadata"].get("ownerReferences")

    control_plane(test)


def test_every_namespace_gets_its_service_account_and_the_root_certificate(control_plane):
    async def test(plane):
        await plane.manager(root_ca="PEM")
        await plane.client.create(
            "namespaces", {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "extra"}}
        )

        async def furnished():
            bundles = await plane.items("configmaps", "extra")
            accounts = await plane.items("serviceaccounts", "extra")
            return [b["data"] for b in bundles] == [{"ca.crt": "PEM"}] and len(accounts) == 1

        await plane.until(furnished)
        await plane.client.delete("configmaps", "kube-root-ca.crt", "extra")
        await plane.client.delete("serviceaccounts", "default", "extra")
        await plane.until(furnished)

    control_plane(test)


def test_a_namespaced_owner_of_a_cluster_scoped_object_is_reported(control_plane, make):
    async def test(plane):
        node = make.node("owned")
        owner = {"apiVersion": "v1", "kind": "ConfigMap", "name": "c", "uid": "1"}
        node["metadata"]["ownerReferences"] = [owner]
        await plane.client.create("nodes", node)
        await plane.manager(controllers=["garbage-collector"])
        (event,) = await plane.until(lambda: plane.items("events"))
        assert event["reason"] == "OwnerRefInvalidNamespace"
        assert await plane.client.get("nodes", "owned")

    control_plane(test)


def test_a_dependent_of_an_unwatched_owner_is_collected(control_plane, monkeypatch):
    monkeypatch.setattr(garbage_collector, "UNSEEN_OWNER_S", 0.1)
    monkeypatch.setattr(garbage_collector, "IGNORED", {"secrets"})

    async def test(plane):
        await plane.manager(controllers=["garbage-collector"])
        owner = await plane.client.create("secrets", {"metadata": {"name": "owner"}})
        await plane.client.create("configmaps", configmap("child", owner))
        missing = owner | {"metadata": {"name": "missing", "uid": "missing"}}
        await plane.client.create("configmaps", configmap("later", missing))
        await plane.gone("configmaps", "later")
        await plane.client.delete("secrets", "owner", "default")
        await plane.gone("configmaps", "child")

    control_plane(test)
