"""Calls AWS through boto3 in threads, and converts its errors to CloudError."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from typing import Any

from cluster.cloud.interface import CloudError
from cluster.machinery.meta import Object

THREADS = 8
ATTEMPTS = 8
"""Attempts per call when AWS throttles or fails. boto3 backs off for up to 20 s."""
CONNECT_S, ANSWER_S = 10.0, 60.0


@dataclass(frozen=True)
class Settings:
    """The settings from `--cloud-config`. Credentials come from boto3's default sources."""

    region: str = ""
    """The default comes from boto3's configuration."""
    endpoint_url: str = ""
    """The URL of an AWS-compatible service."""
    subnets: Sequence[str] = ()
    """The subnets for load balancers. The default is the subnets of the nodes."""
    routes: bool = False
    """Whether VPC route tables route pod traffic, instead of the nodes' overlay network."""
    vpc_id: str = ""
    """The VPC of the hosts. Other VPCs of the account may use the same private addresses."""

    @classmethod
    def parse(cls, given: Mapping[str, Any]) -> Settings:
        """Parse the config. Raises ValueError for unknown keys."""
        names = {
            "region": "region",
            "endpointURL": "endpoint_url",
            "subnets": "subnets",
            "routes": "routes",
            "vpcID": "vpc_id",
        }
        if unknown := sorted(set(given) - set(names)):
            raise ValueError(
                f"{unknown[0]} is not supported here; expected one of {', '.join(names)}"
            )
        if not isinstance(routes := given.get("routes", False), bool):
            raise ValueError(f"routes: {routes} is neither true nor false")
        return cls(**{names[key]: value for key, value in given.items()})


class AwsError(CloudError):
    """An error from AWS. `code` is its error code, such as InvalidInstanceID.NotFound."""

    def __init__(self, operation: str, code: str, message: str) -> None:
        super().__init__(f"{operation}: {code}: {message}")
        self.code = code


class Aws:
    """An AWS client. In all methods, `service` is boto3's name: ec2 or elbv2."""

    def __init__(self, settings: Settings, cluster: str) -> None:
        import boto3
        from botocore.config import Config

        self.cluster = cluster
        config = Config(
            retries={"mode": "standard", "total_max_attempts": ATTEMPTS},
            connect_timeout=CONNECT_S,
            read_timeout=ANSWER_S,
            max_pool_connections=THREADS,
        )
        session = boto3.session.Session(region_name=settings.region or None)
        url = settings.endpoint_url or None
        self._clients = {
            name: session.client(name, endpoint_url=url, config=config) for name in ("ec2", "elbv2")
        }
        self._threads = ThreadPoolExecutor(THREADS, thread_name_prefix="aws")

    @property
    def region(self) -> str:
        return str(self._clients["ec2"].meta.region_name)

    async def call(self, service: str, operation: str, **arguments: Any) -> Object:
        """Call an operation. Raises AwsError, or CloudError if there is no response."""
        return await self._run(operation, getattr(self._clients[service], operation), arguments)

    async def pages(self, service: str, operation: str, key: str, **arguments: Any) -> list[Object]:
        """Call a paginated operation and concatenate the lists under `key`."""

        def read(**given: Any) -> Object:
            paginator = self._clients[service].get_paginator(operation)
            found: Object = paginator.paginate(**given).build_full_result()
            return found

        answer = await self._run(operation, read, arguments)
        listed: list[Object] = answer.get(key) or []
        return listed

    async def _run(self, operation: str, function: Any, arguments: Object) -> Object:
        from botocore.exceptions import BotoCoreError, ClientError

        work = partial(function, **arguments)
        try:
            answer: Object = await asyncio.get_running_loop().run_in_executor(self._threads, work)
        except ClientError as error:
            said = error.response.get("Error") or {}
            raise AwsError(operation, said.get("Code", ""), said.get("Message", "")) from error
        except BotoCoreError as error:
            raise CloudError(f"{operation}: {error}") from error
        return answer

    def tags(self, **more: str) -> list[Object]:
        """Return the tags for a resource that this cluster owns."""
        found = {f"kubernetes.io/cluster/{self.cluster}": "owned", **more}
        return [{"Key": key, "Value": value} for key, value in found.items()]


def filters(**wanted: Sequence[str]) -> list[Object]:
    """Build EC2 filters. The argument `vpc_id=["..."]` becomes the filter `vpc-id`."""
    return [
        {"Name": name.replace("_", "-"), "Values": [*values]} for name, values in wanted.items()
    ]


def tag_filter(key: str, value: str) -> Object:
    return {"Name": f"tag:{key}", "Values": [value]}


def tags_of(found: Object) -> dict[str, str]:
    return {tag["Key"]: tag["Value"] for tag in found.get("Tags") or ()}
