"""The tutorials, and the example that opens each guide, work as written for an ordinary user."""

from __future__ import annotations

import re
from collections.abc import Iterator

import compose_images
import database_images
import manual_pages
import pytest
from profile_hosts import login, profile_hosts

from capabilities import fixture_needs
from cluster.lab.harness.hosts import Hosts

pytestmark = [pytest.mark.cluster, pytest.mark.more, pytest.mark.timeout(1800)]
ON_ANOTHER_RAY = """
try:
    raykube.up(exist_ok=True)
except raykube.CommandFailed as error:
    print(error)
"""


def shell(hosts: Hosts, commands: str) -> str:
    script = f"cd; export RAYKUBE_EXCUSE_STARVATION=0; {{\n{commands}\n}} 2>&1"
    return login(hosts).run("bash", "-ec", script, usual_s=900)


def load_compose_images(hosts: Hosts) -> None:
    """Load substitutes for the example's images, since these hosts cannot reach Docker Hub."""
    for layout in compose_images.build_all(hosts.shared / "compose-images"):
        login(hosts).raykube("images", "load", str(layout))


def run_stress_test(hosts: Hosts, command: str) -> None:
    """Run the README's stress test. Tolerate slowness, since other tests share the host."""
    output = shell(hosts, f'{command.strip()} || echo "exit code $?"; test -s stress.html')
    summary = re.search(r"^verdict +(\w+)\n((?: .*\n)*)", output, re.MULTILINE)
    assert summary, output
    verdict, reasons = summary.groups()
    if verdict == "Passed":
        assert "exit code" not in output, output
        return
    assert reasons, output
    for reason in reasons.splitlines():
        assert " latency: " in reason or "the load generator was saturated" in reason, output
    assert output.rstrip().endswith(f"stress test: {verdict.lower()}\nexit code 1"), output


def follow(hosts: Hosts, page: str) -> None:
    steps = [*manual_pages.steps(manual_pages.example(page))]
    assert any(shown for _, shown in steps)
    for commands, shown in steps:
        output = shell(hosts, commands.strip() + (" || [ $? = 1 ]" if "Failed" in shown else ""))
        print(commands, output, sep="")
        assert manual_pages.missing_lines(shown, output) == []


@pytest.mark.needs("host-profiles", "busybox")
def test_the_guides_for_several_hosts_work_one_after_the_other() -> None:
    with profile_hosts("user", 2, registry=False) as running:
        shell(running, "raykube examples")
        for page in manual_pages.ON_TWO_HOSTS:
            follow(running, page)


@pytest.mark.needs("host-profiles", "iptables", "busybox", "server-images", "docker-compose")
def test_the_readme_works_from_top_to_bottom() -> None:
    readme = (manual_pages.DOCS.parent / "README.md").read_text()
    # test_first_use.py covers the installation, and the benchmarks cover the full load.
    substitutes = {
        "scripts/run ": "raykube examples; raykube demo ",
        "scripts/test ": "true ",
        ".venv/bin/": "",
        "--report shop.html": "--report shop.html || [ $? = 1 ]",
        "--report counter.html": "--report counter.html || [ $? = 1 ]",
        "--nodes 1000 --pods 10000 --churn 20/s --watchers 100 --duration 10m": (
            "--nodes 5 --pods 10 --churn 2/s --watchers 1 --duration 10s"
        ),
    }
    for original, substitute in substitutes.items():
        assert original in readme
        readme = readme.replace(original, substitute)
    with profile_hosts("user", 1, registry=False, ray=False) as running:
        output = ""
        for language, text in manual_pages.BLOCK.findall(readme):
            if language == "python":
                output += shell(running, f"python - <<'END'\n{text}{ON_ANOTHER_RAY}END")
            elif text.startswith("raykube stress"):
                run_stress_test(running, text)
            elif not language:
                if "examples/compose" in text:
                    load_compose_images(running)
                output += shell(running, text)
    expected = "[0, 1, 4, 9]\ndefault runs on its own private Ray head\nverdict Failed"
    expected += "\nreport counter.html"
    assert manual_pages.missing_lines(expected, output) == [], output


@pytest.fixture(scope="module")
@fixture_needs(
    "host-profiles",
    "busybox",
    "curl",
    "iptables",
    "fuse",
    "server-images",
    "etcd",
    "etcdctl",
    "patroni",
    "docker-compose",
)
def hosts() -> Iterator[Hosts]:
    with profile_hosts("user", 1, registry=False, ray=False) as running:
        shell(running, "raykube examples; raykube up --wait 10m")
        yield running


@pytest.fixture(scope="module")
def images(hosts: Hosts) -> None:
    for layout in database_images.build_all(hosts.shared / "images"):
        login(hosts).raykube("images", "load", str(layout))


@pytest.mark.parametrize("page", manual_pages.ON_ONE_HOST)
def test_the_commands_print_what_the_page_shows(
    hosts: Hosts, page: str, request: pytest.FixtureRequest
) -> None:
    if page in manual_pages.ON_DATABASES:
        request.getfixturevalue("images")
    # The guides need the shop without the tutorial's fixes, and idle databases would use the CPU.
    if namespace := {"first-experiment": "shop", **manual_pages.ON_DATABASES}.get(page):
        request.addfinalizer(lambda: shell(hosts, f"kubectl delete namespace {namespace}"))
    if page in manual_pages.ON_THE_SHOP:
        deploy, _ = next(manual_pages.steps(manual_pages.example("first-experiment")))
        shell(hosts, deploy)
    if page in ("your-own-image", "building-images"):  # These hosts cannot reach Docker Hub.
        shell(hosts, "sh examples/hello/build.sh 1 rootfs; raykube images load rootfs --as busybox")
    if page == "explore":
        load_compose_images(hosts)
    if page == "ray-resources":
        start = f"ray start --head --node-ip-address={hosts.address(1)} --include-dashboard=false"
        shell(hosts, "raykube down; ray get-auth-token --generate")
        shell(hosts, f"{start} >ray.log 2>&1 || {{ cat ray.log; false; }}")
        shell(hosts, "raykube up --ray-address auto --nodes auto --wait 10m")
    follow(hosts, page)
