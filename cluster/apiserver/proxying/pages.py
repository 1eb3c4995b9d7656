"""Rewrites the links in a backend's HTML pages so that they go through the proxy."""

from __future__ import annotations

import gzip
import re
import zlib
from collections.abc import Callable, Iterator

MAX_BYTES = 1 << 20
"""Pages that are larger after decompression are sent unchanged."""
LINKS = {
    "a": ("href",), "applet": ("codebase",), "area": ("href",), "audio": ("src",),
    "base": ("href",), "blockquote": ("cite",), "body": ("background",), "button": ("formaction",),
    "command": ("icon",), "del": ("cite",), "embed": ("src",), "form": ("action",),
    "frame": ("longdesc", "src"), "head": ("profile",), "html": ("manifest",),
    "iframe": ("longdesc", "src"), "img": ("longdesc", "src", "usemap"),
    "input": ("src", "usemap", "formaction"), "ins": ("cite",), "link": ("href",),
    "object": ("classid", "codebase", "data", "usemap"), "q": ("cite",), "script": ("src",),
    "source": ("src",), "video": ("poster", "src"),
}  # fmt: skip
"""The link attributes of each tag."""
_BEGIN = re.compile(rb"<(?:!--|[a-zA-Z])")
_TAG = re.compile(rb"""<([a-zA-Z][^\s/>]*)(?:"[^"]*"|'[^']*'|[^"'>])*+>""")
_ATTRIBUTE = re.compile(rb"""([\s"'/])([\w-]+)(\s*=\s*)("[^"]*"|'[^']*'|[^\s"'>]+)""")
_TEXT_ONLY = (b"script", b"style", b"textarea", b"title")
"""Tags whose content is raw text."""

Rewrite = Callable[[str], str]


def rewritten(page: bytes, encoding: str, rewrite: Rewrite) -> bytes:
    """Rewrite a page's links. It is unchanged if it is too large or its encoding is unknown."""
    plain = _unpacked(page, encoding)
    if plain is None:
        return page
    changed = b"".join(_parts(plain, rewrite))
    if changed == plain:
        return page
    if encoding == "gzip":
        return gzip.compress(changed)
    return _deflate(changed) if encoding == "deflate" else changed


def _unpacked(page: bytes, encoding: str) -> bytes | None:
    if not encoding:
        return page if len(page) <= MAX_BYTES else None
    bits = {"gzip": 31, "deflate": -15}.get(encoding)
    if bits is None:
        return None
    unpacker = zlib.decompressobj(bits)
    try:
        plain = unpacker.decompress(page, MAX_BYTES)
    except zlib.error:
        return None
    return plain if unpacker.eof else None


def _deflate(plain: bytes) -> bytes:
    packer = zlib.compressobj(wbits=-15)
    return packer.compress(plain) + packer.flush()


def _parts(page: bytes, rewrite: Rewrite) -> Iterator[bytes]:
    """Yield the rewritten tags and the text between them.

    An unterminated construct is text up to the end of the page, so the scan is linear for any
    input.
    """
    lower, done = page.lower(), 0
    while (found := _BEGIN.search(page, done)) is not None:
        at = found.start()
        tag = _TAG.match(page, at)
        name = tag[1].lower() if tag else b""
        end = tag.end() if tag else _comment_end(page, at)
        if name in _TEXT_ONLY:
            end = lower.find(b"</" + name, end)
        if end < 0:
            break
        yield page[done:at]
        links = LINKS.get(name.decode("latin-1"), ())
        yield _linked(page[at:end], tag, links, rewrite) if tag and links else page[at:end]
        done = end
    yield page[done:]


def _comment_end(page: bytes, at: int) -> int:
    """Return the end of the comment at `at`, or -1 if there is no complete comment."""
    end = page.find(b"-->", at + 4) if page.startswith(b"<!--", at) else -1
    return end + 3 if end >= 0 else -1


def _linked(text: bytes, tag: re.Match[bytes], names: tuple[str, ...], rewrite: Rewrite) -> bytes:
    """Rewrite the links in one HTML tag. For a raw text element, `text` includes its content."""

    def attribute(found: re.Match[bytes]) -> bytes:
        before, name, equals, value = found.groups()
        if name.decode().lower() not in names:
            return found[0]
        quote = value[:1] if value[:1] in (b'"', b"'") else b""
        link = value[1:-1] if quote else value
        changed = rewrite(link.decode("latin-1")).encode("latin-1")
        return before + name + equals + quote + changed + quote

    return _ATTRIBUTE.sub(attribute, tag[0]) + text[len(tag[0]) :]
