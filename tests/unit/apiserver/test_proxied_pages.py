"""Links of proxied pages."""

from __future__ import annotations

import gzip
import time

import pytest

from cluster.apiserver.proxying import messages, pages

PREFIX = "/api/v1/namespaces/a/pods/p/proxy"


def through(link: str) -> str:
    return messages.through(link, PREFIX, "10.0.0.1:80")


def shown(page: str, encoding: str = "") -> str:
    return pages.rewritten(page.encode(), encoding, through).decode()


@pytest.mark.parametrize(
    ("page", "wanted"),
    [
        ('<a href="/x?a=1&amp;b=2#c">/x</a>', f'<a href="{PREFIX}/x?a=1&amp;b=2#c">/x</a>'),
        ("<IMG alt='href=/y' SRC='/x.png'/>", f"<IMG alt='href=/y' SRC='{PREFIX}/x.png'/>"),
        ("<form method=post action=/go>", f"<form method=post action={PREFIX}/go>"),
        ('<a href="http://10.0.0.1:80/x">', f'<a href="{PREFIX}/x">'),
        (f'<a href="{PREFIX}/x">', f'<a href="{PREFIX}/x">'),
        ('<a href="x/y">', '<a href="x/y">'),
        ('<a href="//elsewhere/x">', '<a href="//elsewhere/x">'),
        ('<a href="http://[::1/x">', '<a href="http://[::1/x">'),
        ('<p title="/x">', '<p title="/x">'),
        ("<!-- <a href='/x'> --><b>", "<!-- <a href='/x'> --><b>"),
        ("<script src='/s.js'>'<a href=\"/x\">'</script><a href=/x>",
         f"<script src='{PREFIX}/s.js'>'<a href=\"/x\">'</script><a href={PREFIX}/x>"),
        ("1 < 2 <a href='/x'>é", f"1 < 2 <a href='{PREFIX}/x'>é"),
        ("<a href='/x'", "<a href='/x'"),
    ],
)  # fmt: skip
def test_backend_links_are_rewritten_to_the_proxy(page: str, wanted: str) -> None:
    assert shown(page) == wanted


def test_compressed_pages_are_recompressed() -> None:
    page = gzip.compress(b"<a href=/x>")
    assert (
        gzip.decompress(pages.rewritten(page, "gzip", through)) == f"<a href={PREFIX}/x>".encode()
    )
    for wrong, encoding in ((b"no gzip", "gzip"), (b"<a href=/x>", "br")):
        assert pages.rewritten(wrong, encoding, through) == wrong


@pytest.mark.parametrize("text", [b"<a ", b"<!--", b"<a '", b"<script>", b"<", b"<a href='"])
def test_unterminated_tags_do_not_increase_the_cost(text: bytes) -> None:
    page = text * (pages.MAX_BYTES // len(text))
    began = time.process_time()
    assert pages.rewritten(page, "", through) == page
    assert time.process_time() - began < 5
