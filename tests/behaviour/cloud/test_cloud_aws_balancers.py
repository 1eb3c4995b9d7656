"""Exposure, zones, targets and quotas of Network Load Balancers, on moto."""

from __future__ import annotations

import asyncio

import pytest
from aws_server import REGION

from cluster.cloud.interface import CloudError, RetryLater
from cluster.cloud.providers.aws import ports
from cluster.cloud.providers.aws.api import Aws, Settings
from cluster.cloud.providers.aws.instances import Ec2Instances
from cluster.cloud.providers.aws.load_balancers import NetworkLoadBalancers


def service(annotations=None, numbers=(80,), **spec):
    listed = [{"port": number, "nodePort": 30000 + number} for number in numbers]
    metadata = {"name": "web", "namespace": "default", "uid": "1", "annotations": annotations}
    return {"metadata": metadata, "spec": {"ports": listed, **spec}}


def provider(site):
    aws = Aws(Settings(REGION, site.server.url), "test")
    return NetworkLoadBalancers(aws, Ec2Instances(aws, {}), ())


def ensure(site, given):
    nodes = [{"spec": {"providerID": f"aws:///z/{each}"}} for each in site.instances.values()]
    asyncio.run(provider(site).ensure(given, nodes))
    (balancer,) = site.elb.describe_load_balancers()["LoadBalancers"]
    return balancer


def rules(site, *, of_nodes):
    return [
        (rule["FromPort"], rule["ToPort"], source.get("CidrIp"))
        for group in site.security_groups()
        if (group["GroupName"] == "default") == of_nodes
        for rule in group["IpPermissions"]
        if "FromPort" in rule
        for source in rule["IpRanges"] + rule["UserIdGroupPairs"]
    ]


def test_annotations_added_later_restrict_a_public_load_balancer(site):
    site.run("n1")
    assert ensure(site, service())["Scheme"] == "internet-facing"
    private = {ports.SCHEME: "internal", ports.SOURCE_RANGES: " 192.0.2.7/24, 2001:db8::/32"}
    with pytest.raises(RetryLater, match="scheme changed to internal"):
        ensure(site, service(private))
    assert ensure(site, service(private))["Scheme"] == "internal"
    assert rules(site, of_nodes=False) == [(80, 80, "192.0.2.0/24")]
    ensure(site, service(private, loadBalancerSourceRanges=[" 198.51.100.0/24 "]))
    assert rules(site, of_nodes=False) == [(80, 80, "198.51.100.0/24")]


@pytest.mark.parametrize(
    "annotations",
    [
        {ports.SCHEME: "private"},
        {ports.INTERNAL: "yes"},
        {ports.INTERNAL: "true", ports.SCHEME: "internet-facing"},
        {ports.SOURCE_RANGES: "office"},
        {ports.SOURCE_RANGES: "2001:db8::/32"},
    ],
)
def test_an_unclear_restriction_is_an_error(annotations):
    with pytest.raises(CloudError, match=r"annotation|source range"):
        [check(service(annotations)) for check in (ports.scheme, ports.sources)]


def test_new_zones_are_enabled_and_stopped_instances_are_not_registered(site):
    site.run("n1")
    ensure(site, service())
    site.add_zone()
    site.run("n2")
    site.run("stopped")
    site.ec2.stop_instances(InstanceIds=[site.instances["stopped"]])
    assert len(ensure(site, service())["AvailabilityZones"]) == 2
    assert site.targets()[0] == {site.instances["n1"], site.instances["n2"]}


def test_rules_and_list_requests_do_not_grow_with_ports(site):
    site.run("n1")
    before = site.left()
    site.server.errors["DescribeTargetGroups"] = "Throttled"
    ensure(site, service(numbers=(80, 81, 443)))
    assert rules(site, of_nodes=True) == [(30080, 30443, None)]
    site.server.errors.clear()
    ensure(site, service(numbers=(80, 90)))
    assert rules(site, of_nodes=True) == [(30080, 30090, None)]
    assert rules(site, of_nodes=False) == [(80, 90, "0.0.0.0/0")]
    assert len(site.elb.describe_target_groups()["TargetGroups"]) == 2
    asyncio.run(provider(site).ensure_deleted(service()))
    assert site.left() == before


def test_a_full_security_group_keeps_its_rules_and_can_still_replace_them(site):
    def ensure_ranges(network, count):
        ranges = [f"{network}.{2 * number}/32" for number in range(count)]
        ensure(site, service(loadBalancerSourceRanges=ranges))
        return {(80, 80, each) for each in ranges}

    site.run("n1")
    allowed = ensure_ranges("192.0.2", 60)
    with pytest.raises(CloudError, match=r"security group sg-\w+ is full: use fewer"):
        ensure_ranges("192.0.2", 61)
    assert set(rules(site, of_nodes=False)) == allowed
    # The new rules fit within the quota of 60 only after the old rules are removed.
    allowed = ensure_ranges("198.51.100", 60)
    assert set(rules(site, of_nodes=False)) == allowed
