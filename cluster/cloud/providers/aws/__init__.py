"""The AWS provider: EC2 instances, Network Load Balancers, routes and EBS volumes (CSI).

It requires boto3 (`raykube install-extras aws`). Every resource that it creates has the tag
`kubernetes.io/cluster/NAME: owned`.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from cluster.cloud.interface import Provider
from cluster.cloud.providers.aws.api import Aws, Settings
from cluster.cloud.providers.aws.instances import Ec2Instances, addresses_of
from cluster.cloud.providers.aws.load_balancers import NetworkLoadBalancers
from cluster.cloud.providers.aws.objects import EbsObjects
from cluster.cloud.providers.aws.routes import VpcRoutes
from cluster.controllers.framework import Context
from cluster.machinery import config_files

_FIELDS = {"region": str, "endpointURL": str, "vpcID": str, "subnets": [str], "routes": bool}


def check(config: Mapping[str, Any]) -> None:
    """Validate the provider's config. Raises ValueError."""
    config_files.check(config, _FIELDS, closed=True)
    Settings.parse(config)


def provider(context: Context) -> Provider:
    settings = Settings.parse(context.config["cloud_config"])
    aws = Aws(settings, context.config["cluster_name"])
    instances = Ec2Instances(aws, addresses_of(context.config["machines"]), settings.vpc_id)
    balancers = NetworkLoadBalancers(aws, instances, settings.subnets)
    routes = VpcRoutes(aws, instances, context.informers.of("nodes").list)
    return Provider(
        "aws", instances, balancers, routes if settings.routes else None, controllers=[EbsObjects]
    )
