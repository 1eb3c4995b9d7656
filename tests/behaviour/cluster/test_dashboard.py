"""The dashboard of a running cluster, in a real browser."""

from __future__ import annotations

import http.client
import json
import re
import socket
from collections.abc import Iterator
from urllib.parse import urlsplit

import pytest
from cluster_commands import Cluster, stoppable
from dashboard_page import browsing, serving
from patience import eventually
from playwright.sync_api import Locator, Page, expect

from cluster.lab.chaos.faults import targets

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.needs("chromium"),
]
HOSTILE = '<img src=x onerror="document.body.id=1"><script>document.body.id=1</script>'


@pytest.fixture(scope="module")
def url(cluster: Cluster) -> Iterator[str]:
    with serving(cluster) as address:
        yield address


@pytest.fixture(scope="module")
def page() -> Iterator[Page]:
    with browsing() as opened:
        yield opened


@pytest.fixture
def healthy(cluster: Cluster) -> Iterator[None]:
    eventually(lambda: targets.is_whole(cluster.components()))
    yield
    eventually(lambda: targets.is_whole(cluster.components()))


def visit(page: Page, url: str) -> None:
    """Load the page again, so that the previous view cannot satisfy an expectation."""
    page.goto("about:blank")
    page.goto(url)


def section(page: Page, title: str) -> Locator:
    return page.locator("section").filter(has=page.get_by_role("heading", name=title, exact=True))


def confirm(page: Page, seconds: int, command: str) -> None:
    page.get_by_label("Duration in seconds").fill(str(seconds))
    expect(page.locator("pre").first).to_have_text(f"raykube {command} --name test")
    page.get_by_role("button", name=re.compile(f"for {seconds} s|^Run")).click()


def request(url: str, method: str = "GET", body: str = "", **headers: str) -> tuple[int, str]:
    at = urlsplit(url)
    connection = http.client.HTTPConnection(at.netloc)
    try:
        connection.request(method, f"{at.path}?{at.query}", body, headers)
        response = connection.getresponse()
        assert "default-src 'none'" in response.headers["Content-Security-Policy"]
        return response.status, response.read().decode()
    finally:
        connection.close()


def test_requests_without_the_token_or_from_another_origin_are_rejected(url: str) -> None:
    origin, kill = f"http://{urlsplit(url).netloc}", "action=kill&target=store-0&seconds=1"
    assert request(f"{url}view?view=cluster")[0] == 200
    for path in ("/", "/view?view=cluster", "/dashboard.js", f"{urlsplit(url).path[:-2]}/view"):
        assert request(origin + path)[0] == 403
    assert request(f"{origin}/act", "POST", kill, Origin=origin)[0] == 403
    assert request(url, Host="dashboard.example")[0] == 403
    assert request(url, Origin="http://127.0.0.1:1")[0] == 403
    assert request(f"{url}act", "POST", kill)[0] == 403
    assert request(f"{url}act", "POST", kill, Origin="null")[0] == 403
    assert request(f"{url}act?{kill}")[0] == 404
    status, text = request(f"{url}act", "POST", kill.replace("store-0", "--help"), Origin=origin)
    assert (status, text) == (400, "the cluster has no component '--help' that can be disturbed")


def test_one_click_shows_why_a_pod_is_pending(
    cluster: Cluster, namespace: str, url: str, page: Page
) -> None:
    visit(page, f"{url}#workloads?q={namespace}")
    overrides = json.dumps({"spec": {"nodeSelector": {"disk": "tape"}}})
    cluster.kubectl("run", "stuck", "-n", namespace, "--image=any", f"--overrides={overrides}")
    expect(section(page, "Pods")).to_contain_text("Pending")
    section(page, "Pods").get_by_role("link", name=f"{namespace}/stuck").click()
    expect(page.locator("dl")).to_contain_text("didn't match Pod's node affinity/selector")
    expect(section(page, "Events")).to_contain_text("FailedScheduling")


def test_hostile_text_stays_text_and_secrets_stay_hidden(
    cluster: Cluster, namespace: str, url: str, page: Page
) -> None:
    secret = {"secretKeyRef": {"name": "kept", "key": "password"}}
    container = {
        "name": "main", "image": "any", "command": stoppable('echo "$TEXT"; sleep 600'),
        "env": [{"name": "TEXT", "value": HOSTILE}, {"name": "A", "valueFrom": secret},
                {"name": "B", "value": "hunter2"}],
    }  # fmt: skip
    items = [
        {"kind": "Secret", "metadata": {"name": "kept"}, "stringData": {"password": "hunter2"}},
        {"kind": "Pod", "metadata": {"name": "loud"}, "spec": {"containers": [container]}},
        {"kind": "Event", "metadata": {"name": "odd"}, "type": "Warning", "reason": HOSTILE,
         "message": HOSTILE,
         "involvedObject": {"kind": "Pod", "name": HOSTILE, "namespace": namespace}},
    ]  # fmt: skip
    manifest = "\n".join(json.dumps({"apiVersion": "v1"} | item) for item in items)
    cluster.kubectl("create", "-n", namespace, "-f", "-", stdin=manifest)

    def assert_harmless() -> None:
        assert page.locator("#page img, #page script, body[id]").count() == 0
        assert "hunter2" not in page.content()

    visit(page, f"{url}#pod?name={namespace}/loud")
    expect(page.locator("pre.log")).to_have_text(HOSTILE)
    assert_harmless()
    visit(page, f"{url}#cluster")
    expect(page.locator(".event.warning").first).to_be_attached()
    assert_harmless()
    visit(page, f"{url}#workloads?q={namespace}")
    section(page, "Warnings").get_by_role("link", name=f"{namespace}/{HOSTILE}").click()
    expect(page.locator("h1")).to_have_text(f"Pod {namespace}/{HOSTILE}")
    assert_harmless()


@pytest.mark.usefixtures("healthy")
def test_the_stores_leader_is_killed_by_keyboard_and_another_is_elected(
    cluster: Cluster, url: str, page: Page
) -> None:
    visit(page, f"{url}#store")
    leader = cluster.leader("store")
    row = section(page, "Members").get_by_role("row", name=re.compile(f"^{leader} "))
    expect(row.locator(".badge")).to_have_text("leader")
    row.get_by_role("link").first.focus()
    page.keyboard.press("Tab")
    page.keyboard.press("Enter")
    expect(page.locator("main")).to_be_focused()
    page.keyboard.press("Tab")
    page.keyboard.type("3")
    expect(page.locator("pre")).to_have_text(f"raykube kill {leader} --hold 3s --name test")
    page.keyboard.press("Enter")
    previous = section(page, "Elections").locator("[data-name='Previous leader']")
    expect(previous.filter(has_text=leader).first).to_be_visible()
    expect(section(page, "The last 2 minutes")).to_contain_text(f"Not ready {leader}")
    expect(row.locator(".badge")).to_have_text(re.compile("^(follower|leader)$"))
    expect(row.locator("[data-name=Lag]")).to_have_text("0")


@pytest.mark.usefixtures("healthy")
def test_an_experiment_is_followed_to_its_verdict_and_its_cut_links_are_drawn(
    cluster: Cluster, url: str, page: Page
) -> None:
    follower = next(n for n in ("store-0", "store-1") if n != cluster.leader("store"))
    visit(page, f"{url}#component?name={follower}")
    page.get_by_role("link", name="Cut off").click()
    confirm(page, 600, f"chaos run cut-{follower}.yaml")
    expect(page.locator("path.link.cut")).to_have_count(3)  # Two members and the API server.
    page.get_by_role("link", name="Experiments", exact=True).click()
    section(page, "Running").get_by_role("link", name=f"cut-{follower}").click()
    expect(page.locator(".lane", has_text="Partition")).to_contain_text(follower)
    expect(page.locator(".lane", has_text="Responses").locator("path")).to_be_attached()
    run = page.url
    page.get_by_role("link", name="Stop").click()
    page.get_by_role("button", name="Stop the running experiments").click()
    expect(page.locator("aside")).to_contain_text("Stop the running experiments")
    visit(page, run)
    expect(page.locator("main")).to_contain_text("the run was stopped before its end")
    recorded = json.loads(cluster.raykube("chaos", "report", "-o", "json").stdout)[-1]
    expect(page.locator(".verdict")).to_have_text(recorded["verdict"])
    page.get_by_role("link", name="Cluster", exact=True).click()
    expect(page.locator("path.link.up").first).to_be_attached()
    expect(page.locator("path.link.cut")).to_have_count(0)


@pytest.mark.more
@pytest.mark.usefixtures("healthy")
def test_runs_from_the_catalogue_pass_and_are_compared(url: str, page: Page) -> None:
    for _ in range(2):
        visit(page, f"{url}#experiments")
        page.locator("summary", has_text="Store").click()
        page.get_by_role("link", name="Run store-follower-killed").click()
        confirm(page, 8, "chaos run store-follower-killed --duration 8s")
        expect(page.locator(".verdict")).to_have_text("Passed")
    visit(page, f"{url}#experiments")
    page.get_by_role("button", name="Compare").click()
    expect(page.locator(".verdict")).to_have_text(["Passed", "Passed"])


@pytest.mark.more
@pytest.mark.usefixtures("healthy")
def test_data_is_marked_with_its_age_while_the_api_server_and_the_store_are_down(
    cluster: Cluster, url: str, page: Page
) -> None:
    visit(page, f"{url}#cluster")
    nodes, down = section(page, "Nodes"), ("api-server-0", "store-0", "store-1")
    expect(nodes.locator(".age")).to_be_empty()
    try:
        for name in down:
            cluster.raykube("kill", name, "--hold", "10m")
        expect(nodes.locator(".age")).to_contain_text(re.compile(r"Stale: last updated \d+s ago"))
        expect(nodes).to_contain_text("node-2")
        expect(section(page, "Problems")).to_contain_text("api-server-0 is not ready: held down")
        expect(section(page, "Problems")).to_contain_text("The store is down")
    finally:
        for name in down:
            cluster.raykube("kill", name, "--release", check=False)
    expect(nodes.locator(".age")).to_be_empty()


@pytest.mark.more
def test_a_read_only_dashboard_has_no_actions(cluster: Cluster, page: Page) -> None:
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    with serving(cluster, "--read-only", "--port", str(port)) as url:
        assert urlsplit(url).port == port
        visit(page, f"{url}#store")
        expect(section(page, "Members")).to_contain_text("follower")
        assert page.locator(".button").count() == 0
        origin, kill = f"http://{urlsplit(url).netloc}", "action=kill&target=store-0&seconds=1"
        assert request(f"{url}act", "POST", kill, Origin=origin)[0] == 403
    expect(page.get_by_role("alert")).to_contain_text("raykube dashboard does not respond")
