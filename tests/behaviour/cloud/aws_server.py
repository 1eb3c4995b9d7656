"""A mock AWS on loopback (moto) that can throttle requests, as AWS does under load."""

from __future__ import annotations

import io
import threading
from typing import Any
from urllib.parse import parse_qs
from urllib.request import urlopen

REGION = "us-east-1"
ENVIRONMENT = {
    "AWS_ACCESS_KEY_ID": "testing",
    "AWS_SECRET_ACCESS_KEY": "testing",
    "AWS_EC2_METADATA_DISABLED": "true",
    "AWS_CONFIG_FILE": "/dev/null",
    "AWS_SHARED_CREDENTIALS_FILE": "/dev/null",
    "NO_PROXY": "127.0.0.1",
}
ERROR = """<?xml version="1.0"?><Response><Errors><Error><Code>{}</Code>
<Message>As AWS says it.</Message></Error></Errors><RequestID>1</RequestID></Response>"""


class AwsServer:
    """A context manager that runs the mock.

    `refuse` is the number of upcoming requests to throttle. `errors` maps actions to the error code
    that they return.
    """

    def __init__(self) -> None:
        from moto.server import DomainDispatcherApplication, create_backend_app
        from werkzeug.serving import make_server

        self._moto = DomainDispatcherApplication(create_backend_app)
        self._server = make_server("127.0.0.1", 0, self._answer, threaded=True)
        self._thread = threading.Thread(target=self._server.serve_forever, args=(0.05,))
        self.url = f"http://127.0.0.1:{self._server.server_port}"
        self.refuse = self.refused = 0
        self.errors: dict[str, str] = {}

    def _answer(self, environment: dict[str, Any], start: Any) -> Any:
        if self.refuse > 0 and not environment["PATH_INFO"].startswith("/moto-api"):
            self.refuse, self.refused = self.refuse - 1, self.refused + 1
            start("503 Service Unavailable", [("Content-Type", "text/xml")])
            return [ERROR.format("RequestLimitExceeded").encode()]
        if code := self.errors.get(_action(environment)):
            start("400 Bad Request", [("Content-Type", "text/xml")])
            return [ERROR.format(code).encode()]
        return self._moto(environment, start)

    def client(self, service: str) -> Any:
        import boto3

        return boto3.client(service, region_name=REGION, endpoint_url=self.url)

    def __enter__(self) -> AwsServer:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        urlopen(f"{self.url}/moto-api/reset", data=b"").close()  # moto's state is process-wide.
        self._server.shutdown()
        self._thread.join()
        self._server.server_close()


def _action(environment: dict[str, Any]) -> str:
    body = environment["wsgi.input"].read(int(environment.get("CONTENT_LENGTH") or 0))
    environment["wsgi.input"] = io.BytesIO(body)
    return parse_qs(body.decode(errors="replace")).get("Action", [""])[0]


EVERYTHING = {
    "describe_load_balancers": "LoadBalancers",
    "describe_target_groups": "TargetGroups",
}


class Site:
    """A VPC with one instance per node."""

    def __init__(self, server):
        self.server, self.ec2, self.elb = server, server.client("ec2"), server.client("elbv2")
        self.vpc = self.ec2.create_vpc(CidrBlock="10.0.0.0/16")["Vpc"]["VpcId"]
        self.subnets = [self._subnet("10.0.1.0/24")]
        self.instances = {}
        self.groups = len(self.security_groups())

    def run(self, node):
        groups = [g["GroupId"] for g in self.security_groups() if g["GroupName"] == "default"]
        made = self.ec2.run_instances(
            ImageId="ami-12c6146b", InstanceType="m5.large", MinCount=1, MaxCount=1,
            SubnetId=self.subnets[len(self.instances) % len(self.subnets)], SecurityGroupIds=groups,
        )["Instances"][0]  # fmt: skip
        self.instances[node] = made["InstanceId"]
        return {"address": made["PrivateIpAddress"]}

    def security_groups(self):
        found = self.ec2.describe_security_groups()["SecurityGroups"]
        return [group for group in found if group["VpcId"] == self.vpc]

    def left(self):
        """Return the resources that load balancers have left behind."""
        found = [getattr(self.elb, name)()[key] for name, key in EVERYTHING.items()]
        groups = self.security_groups()
        rules = [group["IpPermissions"] for group in groups if group["GroupName"] == "default"]
        return (
            found,
            len(groups) - self.groups,
            [r for rule in rules for r in rule if "FromPort" in r],
        )

    def targets(self):
        (group,) = self.elb.describe_target_groups()["TargetGroups"]
        arn = group["TargetGroupArn"]
        told = self.elb.describe_target_health(TargetGroupArn=arn)["TargetHealthDescriptions"]
        return {each["Target"]["Id"] for each in told}, group["Port"]

    def add_zone(self):
        """Put every second new instance into another availability zone."""
        self.subnets.append(self._subnet("10.0.3.0/24", "b"))

    def _subnet(self, cidr, zone="a"):
        made = self.ec2.create_subnet(
            VpcId=self.vpc, CidrBlock=cidr, AvailabilityZone=REGION + zone
        )
        return made["Subnet"]["SubnetId"]

    def add_subnet_with_table(self):
        """Add a subnet with its own route table. Every second new instance is placed in it."""
        table = self.ec2.create_route_table(VpcId=self.vpc)["RouteTable"]["RouteTableId"]
        self.subnets.append(self._subnet("10.0.2.0/24"))
        self.ec2.associate_route_table(RouteTableId=table, SubnetId=self.subnets[1])

    def routes(self):
        """Return the routes to instances in each route table of the VPC."""
        wanted = [{"Name": "vpc-id", "Values": [self.vpc]}]
        return [
            {r["DestinationCidrBlock"]: r["InstanceId"] for r in t["Routes"] if r.get("InstanceId")}
            for t in self.ec2.describe_route_tables(Filters=wanted)["RouteTables"]
        ]

    def forwards(self, instance):
        """Return whether the instance's source/destination check is disabled."""
        told = self.ec2.describe_instance_attribute(
            InstanceId=instance, Attribute="sourceDestCheck"
        )
        return not told["SourceDestCheck"]["Value"]
