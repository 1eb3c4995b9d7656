"""The annotations of ingress-nginx, as clients of a real HAProxy see them."""

from __future__ import annotations

import base64
import hashlib
import itertools
import subprocess

import bcrypt
import pytest
from patience import eventually, seconds
from web_site import HTTP, NODE, Site, ingress, rule

from cluster.ingress.nginx import PREFIX

INGRESSES = "ingresses.networking.k8s.io"
APR1 = "$apr1$/FUSjJ1l$SKEbe.9cQZ55uPWq76QqJ0"
"""The output of `openssl passwd -apr1` for PASSWORD."""
PASSWORD = "a password of more than 16 bytes"


def annotated(name: str, paths: list[str], **annotations: str) -> dict[str, object]:
    """Route the paths of NAME.example to pod 2."""
    given = {PREFIX + key.replace("_", "-"): value for key, value in annotations.items()}
    routed = rule(f"{name}.example", dict.fromkeys(paths, "two"), "ImplementationSpecific")
    return ingress(name, routed, annotations=given)


def login(user: str, password: str) -> dict[str, str]:
    return {"Authorization": f"Basic {base64.b64encode(f'{user}:{password}'.encode()).decode()}"}


@pytest.fixture(scope="module")
def site(cluster: Site) -> Site:
    sha1 = base64.b64encode(hashlib.sha1(PASSWORD.encode()).digest()).decode()
    blowfish = bcrypt.hashpw(PASSWORD.encode(), bcrypt.gensalt(4)).decode()
    files = {
        "users": f"apr:{APR1}\nsha:{{SHA}}{sha1}\n}} 'b:{blowfish}\n",
        "slow": f"a:{blowfish.replace('$04$', '$31$')}",
    }
    for name, text in files.items():
        head = {"apiVersion": "v1", "kind": "Secret", "stringData": {"auth": text}}
        cluster.apply("secrets", head | {"metadata": {"name": name, "namespace": "default"}})
    basic = {"auth_type": "basic", "auth_secret": "users"}
    hosts = ("auth", "external", "typo", "slow", "lookahead")
    cluster.apply(
        INGRESSES,
        annotated("auth", ["/admin"], **basic, auth_realm='100% "x"'),
        annotated("external", ["/admin"], auth_url="http://auth.example"),
        annotated("typo", ["/admin"], whitelist_source_ranges="10.0.0.0/8"),
        annotated("slow", ["/admin"], auth_type="basic", auth_secret="slow"),
        annotated("lookahead", ["/admin(?!x)"], **basic, use_regex="true"),
        annotated("allowed", ["/"], whitelist_source_range="10.0.0.0/8, 127.0.0.1"),
        annotated("outside", ["/"], allowlist_source_range="10.0.0.0/8,fd00::/8"),
        annotated("denied", ["/"], denylist_source_range="127.0.0.0/8"),
        annotated("rewrite", ["/app(/|$)(.*)"], rewrite_target="/$2", app_root="/app"),
        annotated("query", ["/q(/.*)"], rewrite_target="$1?from=100%25"),
        annotated("backtrack", ["/(a+)+b", "/.*.*.*.*.*.*c$"], use_regex="true"),
        annotated("moved", ["/"], permanent_redirect="https://new.example$request_uri"),
        annotated("visit", ["/"], temporal_redirect="https://new.example/%[src]"),
        annotated("forced", ["/"], force_ssl_redirect="true"),
        annotated("small", ["/"], proxy_body_size="1k", proxy_read_timeout="9" * 18, affinity="x"),
        ingress("open", *(rule(f"{name}.example", {"/": "one"}) for name in hosts)),
    )
    cluster.serves("http://auth.example/", "1")
    eventually(lambda: cluster.ask("http://auth.example/admin").status == 401)
    return cluster


def test_basic_auth_accepts_only_the_right_password(site: Site) -> None:
    url = "http://auth.example/admin"
    assert site.ask(url).headers["www-authenticate"] == 'Basic realm="100% \\"x\\""'
    for user, password in itertools.product(("apr", "sha", "} 'b", "other"), (PASSWORD, "x", "")):
        response = site.ask(url, login(user, password))
        assert response.status == (200 if password == PASSWORD and user != "other" else 401), user
        assert "authorization" not in response.request.get("headers", {})


@pytest.mark.parametrize("path", ["%61dmin", "/admin", "x/../admin", "./admin", "admin/%zz"])
def test_another_spelling_of_a_protected_path_does_not_reach_a_pod(site: Site, path: str) -> None:
    assert site.ask(f"http://auth.example/{path}").status in (400, 401)


@pytest.mark.parametrize(
    ("name", "reason", "cause"),
    [
        ("external", "NotServed", "auth-url: this protection is not implemented"),
        ("typo", "NotServed", "whitelist-source-ranges: this protection is not implemented"),
        ("slow", "NotServed", "bcrypt up to cost 8"),
        ("lookahead", "PathNotServed", "use RE2 syntax"),
    ],
)
def test_an_ingress_is_not_served_without_the_protection_that_it_asks_for(
    site: Site, name: str, reason: str, cause: str
) -> None:
    """Invariant: An Ingress is not served if its access controls cannot be enforced.

    Implemented in `nginx.read`.
    """
    assert cause in site.events(name, reason)[0]
    assert site.ask(f"http://{name}.example/admin").status == 503
    assert site.ask(f"http://{name}.example/").pod == "1"


def test_source_ranges_decide_who_is_served(site: Site) -> None:
    names = ("allowed", "outside", "denied")
    assert [site.ask(f"http://{name}.example/").status for name in names] == [200, 403, 403]


def test_paths_are_rewritten_and_keep_their_query(site: Site) -> None:
    paths = {
        "rewrite.example/app": "/",
        "rewrite.example/APP/x/y?q=1": "/x/y?q=1",
        "query.example/q/x?q=1": "/x?from=100%25&q=1",
    }
    assert {url: site.ask(f"http://{url}").request.get("path") for url in paths} == paths
    assert site.ask("http://rewrite.example/apple").status == 404


def test_a_request_that_exceeds_the_limits_of_a_pattern_is_rejected(site: Site) -> None:
    assert site.ask("http://backtrack.example/aab").pod == "2"
    assert site.ask(f"http://backtrack.example/{'a' * 2000}cb").status == 400
    assert site.ask(f"http://backtrack.example/{'a' * 3000}").status == 414


def test_redirects(site: Site) -> None:
    expected = {
        "rewrite.example/": (302, "/app"),
        "moved.example/x?y": (301, "https://new.example/x?y"),
        "visit.example/x": (302, "https://new.example/%[src]"),
        "forced.example/x": (308, "https://forced.example/x"),
    }
    responses = {url: site.ask(f"http://{url}") for url in expected}
    assert {url: (r.status, r.headers.get("location")) for url, r in responses.items()} == expected


def test_a_body_without_a_length_cannot_bypass_the_limit(site: Site) -> None:
    assert site.ask("http://small.example/", {"Transfer-Encoding": "chunked"}).status == 411
    assert site.ask("http://small.example/", {"Content-Length": "0"}).pod == "2"


@pytest.mark.needs("curl")
def test_the_body_limit_applies_to_http2(site: Site) -> None:
    def status(*options: str, size: int = 0) -> str:
        command = ["curl", "-s", "--noproxy", "*", "--http2-prior-knowledge", "-XGET", *options]
        command += ["-HHost: small.example", "-o/dev/null", "-w%{http_code}", f"{NODE}:{HTTP}"]
        done = subprocess.run(
            command, input="x" * size, capture_output=True, text=True, timeout=seconds()
        )
        return done.stdout

    def rejection(option: str) -> str:
        """Repeat if curl reports no status: it does so when a stream is reset while it sends."""
        return eventually(lambda: status(option, size=2000).replace("000", ""))

    assert status() == "200"
    assert rejection("-d@-") == "413"
    assert rejection("-T-") == "411"


def test_a_large_body_is_rejected_and_an_unknown_annotation_is_reported(site: Site) -> None:
    assert site.ask("http://small.example/", {"Content-Length": "1025"}).status == 413
    assert site.ask("http://small.example/").pod == "2"
    assert site.events("small", "AnnotationIgnored") == [f"not implemented: {PREFIX}affinity"]
