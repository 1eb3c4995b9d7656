"""The `aws` cloud provider against a mock AWS on loopback."""

from __future__ import annotations

import asyncio

import pytest
from aws_server import REGION, Site
from cloud_plane import balanced, manager

from cluster.cloud.controllers import instances, route
from cluster.cloud.interface import CloudError
from cluster.cloud.providers.aws.api import Aws, Settings
from cluster.cloud.providers.aws.instances import Ec2Instances
from cluster.cloud.providers.aws.ports import SCHEME


async def start(plane, make, site, *names, refuse=0, pods=(), **settings):
    """Register nodes as kubelets would, and start the manager that initializes them.

    `pods` has each node's pod CIDR, and `settings` are the provider's settings.
    """
    machines = {name: site.run(name) for name in names}
    taint = {"key": instances.UNINITIALIZED, "value": "true", "effect": "NoSchedule"}
    for number, (name, machine) in enumerate(machines.items()):
        node = make.node(name)
        node["spec"] = {"taints": [taint]}
        if pods:
            node["spec"] |= {"podCIDR": pods[number], "podCIDRs": [pods[number]]}
        node["metadata"]["annotations"] = {instances.PROVIDED_IP: machine["address"]}
        await plane.client.create("nodes", node)
    site.server.refuse = refuse
    cloud = {"region": REGION, "endpointURL": site.server.url, **settings}
    given = {"cloud_provider": "aws", "cloud_config": cloud, "cluster_name": "test"}
    await manager(plane, **given, machines=machines)
    for name in names:
        await plane.until(initialised(plane, name))


def initialised(plane, name):
    async def check():
        node = await plane.client.get("nodes", name)
        return node if not instances.taints(node) else None

    return check


def test_nodes_get_instance_data_and_are_deleted_with_their_instance(
    control_plane, make, site, monkeypatch
):
    monkeypatch.setattr("cluster.cloud.controllers.node_lifecycle.LOOK_AGAIN_S", 0.5)

    async def test(plane):
        await start(plane, make, site, "n1", "n2", refuse=3)
        assert site.server.refused == 3, "throttled calls are repeated"
        node = await plane.client.get("nodes", "n1")
        assert node["spec"]["providerID"] == f"aws:///{REGION}a/{site.instances['n1']}"
        labels = node["metadata"]["labels"]
        assert labels["node.kubernetes.io/instance-type"] == "m5.large"
        assert labels["topology.kubernetes.io/zone"] == f"{REGION}a"
        assert labels["topology.kubernetes.io/region"] == REGION
        site.ec2.stop_instances(InstanceIds=[site.instances["n1"]])
        site.ec2.terminate_instances(InstanceIds=[site.instances["n2"]])
        silent = {"status": {"conditions": [{"type": "Ready", "status": "Unknown"}]}}
        for name in ("n1", "n2"):
            await plane.client.patch("nodes", name, silent, kind="strategic", subresource="status")
        await plane.gone("nodes", "n2")

        async def shut_down():
            return instances.has_taint(await plane.client.get("nodes", "n1"), instances.SHUTDOWN)

        await plane.until(shut_down)

    control_plane(test)


def test_an_address_that_two_vpcs_use_is_refused_until_the_vpc_is_named(make, site):
    address, other = site.run("n1")["address"], Site(site.server)
    [twin] = other.ec2.run_instances(
        ImageId="ami-12c6146b",
        MinCount=1,
        MaxCount=1,
        SubnetId=other.subnets[0],
        PrivateIpAddress=address,
    )["Instances"]

    def find(**config):
        settings = Settings.parse({"region": REGION, "endpointURL": site.server.url, **config})
        ec2 = Ec2Instances(Aws(settings, "test"), {"n1": [address]}, settings.vpc_id)
        return asyncio.run(ec2.of(make.node("n1")))["InstanceId"]

    with pytest.raises(CloudError, match=f"{twin['InstanceId']} in {other.vpc}.*set vpcID"):
        find()
    assert find(vpcID=site.vpc) == site.instances["n1"]
    assert find(vpcID=other.vpc) == twin["InstanceId"]


def test_a_load_balancer_follows_its_service_and_leaves_nothing(control_plane, make, site):
    async def test(plane):
        before = site.left()
        await start(plane, make, site, "n1", "n2")
        ranges = ["192.0.2.0/24"]
        await plane.client.create("services", balanced(loadBalancerSourceRanges=ranges))

        async def ready():
            service = await plane.client.get("services", "web", "default")
            ingress = service["status"]["loadBalancer"].get("ingress")
            return ingress and service

        service = await plane.until(ready)
        (balancer,) = site.elb.describe_load_balancers()["LoadBalancers"]
        assert service["status"]["loadBalancer"]["ingress"] == [{"hostname": balancer["DNSName"]}]
        assert balancer["Type"] == "network"
        node_port = service["spec"]["ports"][0]["nodePort"]
        assert site.targets() == ({*site.instances.values()}, node_port)
        own = next(g for g in site.security_groups() if g["GroupName"] != "default")
        (rule,) = own["IpPermissions"]
        assert (rule["FromPort"], rule["IpRanges"][0]["CidrIp"]) == (80, ranges[0])

        ports = {"spec": {"ports": [{"port": 443, "nodePort": 30443}]}}
        await plane.client.patch("services", "web", ports, "default")

        async def moved():
            arn = balancer["LoadBalancerArn"]
            listeners = site.elb.describe_listeners(LoadBalancerArn=arn)["Listeners"]
            return [each["Port"] for each in listeners] == [443] and site.targets()[1] == 30443

        await plane.until(moved)
        await plane.client.delete("nodes", "n2")

        async def without_it():
            return site.targets()[0] == {site.instances["n1"]}

        await plane.until(without_it)
        await plane.client.delete("services", "web", "default")
        await plane.gone("services", "web")
        assert site.left() == before

    control_plane(test)


def test_a_changed_scheme_replaces_the_load_balancer_with_a_warning(control_plane, make, site):
    def has_scheme(scheme):
        async def check():
            found = site.elb.describe_load_balancers()["LoadBalancers"]
            return [each["Scheme"] for each in found] == [scheme]

        return check

    async def test(plane):
        await start(plane, make, site, "n1")
        await plane.client.create("services", balanced())
        await plane.until(has_scheme("internet-facing"))
        change = {"metadata": {"annotations": {SCHEME: "internal"}}}
        await plane.client.patch("services", "web", change, "default")

        async def warned():
            warnings = [each for each in await plane.items("events") if each["type"] == "Warning"]
            return any("scheme changed to internal" in each["message"] for each in warnings)

        await plane.until(warned)
        await plane.until(has_scheme("internal"))

    control_plane(test)


def test_vpc_route_tables_route_to_pods_when_enabled(control_plane, make, site, monkeypatch):
    monkeypatch.setattr(route, "LOOK_AGAIN_S", 0.2)
    site.add_subnet_with_table()
    one, other = pods = ("10.1.1.0/24", "10.1.2.0/24")

    async def test(plane):
        site.server.errors["CreateRoute"] = "RouteLimitExceeded"
        await start(plane, make, site, "n1", "n2", pods=pods, routes=True)

        async def told():
            messages = [event["message"] for event in await plane.items("events")]
            return any("is full: ask AWS for a higher quota" in each for each in messages)

        await plane.until(told)
        site.server.errors.clear()
        n1, n2 = site.instances["n1"], site.instances["n2"]

        async def both():
            return site.routes() == [{one: n1, other: n2}] * 2

        await plane.until(both)
        assert site.forwards(n1)
        assert site.forwards(n2)

        async def available():
            conditions = (await plane.client.get("nodes", "n1"))["status"]["conditions"]
            return any(
                (c["type"], c["status"]) == ("NetworkUnavailable", "False") for c in conditions
            )

        await plane.until(available)
        await plane.client.delete("nodes", "n2")

        async def without_it():
            return site.routes() == [{one: n1}] * 2

        await plane.until(without_it)

    control_plane(test)
