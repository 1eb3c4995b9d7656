"""Basic authentication: reads htpasswd entries and writes HAProxy's checks for them.

This module performs no I/O.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterable, Iterator

from cluster.ingress.quoting import UnusableText, template, word
from cluster.ingress.routes import BasicAuth

USERS_MAX = 100
"""HAProxy computes each crypt(3) hash once whenever it loads its configuration."""
_HEADER_BYTES_MAX = 512
_SALT = "[./0-9A-Za-z]"
_APR1, _SHA1 = "$apr1$", "{SHA}"
# Hashes are computed in HAProxy's event loop, so expensive ones would delay other tenants.
_SUPPORTED = re.compile(
    rf"\$(apr1|1)\${_SALT}{{1,8}}\${_SALT}{{22}}"
    rf"|\$2[aby]\$0[4-8]\${_SALT}{{53}}"
    rf"|\$[56]\$(rounds=([1-9][0-9]{{3}}|10000)\$)?{_SALT}{{1,16}}\${_SALT}{{43,86}}"
    rf"|\{{SHA\}}[+/0-9A-Za-z]{{27}}="
    rf"|{_SALT}{{13}}"
)

SCRIPT_FILE = "apr1.lua"
SCRIPT = """\
local ALPHABET = "./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"
local ORDER = {{1, 7, 13}, {2, 8, 14}, {3, 9, 15}, {4, 10, 16}, {5, 11, 6}, {12}}

local function encode(digest)
  local text = ""
  for _, group in ipairs(ORDER) do
    local value = 0
    for _, at in ipairs(group) do value = value << 8 | digest:byte(at) end
    for _ = 0, #group do
      text = text .. ALPHABET:sub((value & 63) + 1, (value & 63) + 1)
      value = value >> 6
    end
  end
  return text
end

core.register_action("apr1", {"http-req"}, function(txn, salt, expected)
  local password = txn.f:http_auth_pass() or ""
  local function md5(data) return txn.c:digest(data, "md5") end
  local filler = md5(password .. salt .. password):rep(#password // 16 + 1):sub(1, #password)
  local data, bits = password .. "$apr1$" .. salt .. filler, #password
  while bits > 0 do
    data = data .. (bits & 1 == 1 and "\\0" or password:sub(1, 1))
    bits = bits >> 1
  end
  local digest = md5(data)
  for round = 0, 999 do
    local middle = (round % 3 > 0 and salt or "") .. (round % 7 > 0 and password or "")
    digest = md5(round % 2 == 1 and password .. middle .. digest or digest .. middle .. password)
  end
  if encode(digest) == expected then txn:set_var("txn.authenticated", true) end
end, 2)
"""
"""Verifies htpasswd's default hash, which crypt(3) does not support."""


def users(entries: Iterable[str]) -> tuple[tuple[str, str], ...]:
    """Parse htpasswd lines of the form USER:HASH.

    An invalid line raises UnusableText, whose message never includes a hash.
    """
    found: dict[str, str] = {}
    for number, line in enumerate(map(str.strip, entries), 1):
        if not line or line.startswith("#"):
            continue
        name, hashed, *_ = [*line.split(":"), ""]
        if not name or not name.isprintable() or not _SUPPORTED.fullmatch(hashed):
            hashes = "apr1, bcrypt up to cost 8, SHA-crypt up to 10000 rounds, SHA-1 or crypt"
            raise UnusableText(
                f"entry {number} is not USER:HASH with {hashes}; create it with htpasswd"
            )
        found.setdefault(name, hashed)
    if not 0 < len(found) <= USERS_MAX:
        raise UnusableText(f"expected 1 to {USERS_MAX} users, found {len(found)}")
    return tuple(found.items())


def needs_script(auth: BasicAuth) -> bool:
    return any(hashed.startswith(_APR1) for _, hashed in auth.users)


def list_name(auth: BasicAuth) -> str:
    return f"users-{hashlib.sha256(repr(auth.users).encode()).hexdigest()[:32]}"


def list_lines(auth: BasicAuth) -> Iterator[str]:
    """Yield an HAProxy `userlist` line for each user whose password hash crypt(3) supports."""
    for name, hashed in auth.users:
        if not hashed.startswith((_APR1, _SHA1)):
            yield f"user {word(name)} password {word(hashed)}"


def lines(auth: BasicAuth) -> Iterator[str]:
    """Yield the HAProxy backend rules for basic authentication.

    The credentials are not forwarded to the pod.
    """
    too_long = f"{{ req.fhdr(authorization) -m len gt {_HEADER_BYTES_MAX} }}"
    yield f"http-request deny deny_status 400 if {too_long}"
    accept = "http-request set-var(txn.authenticated) bool(1) if"
    yield f"{accept} {{ http_auth({list_name(auth)}) }}"
    for number, (name, hashed) in enumerate(auth.users):
        user = f"user-{number}"
        yield f"acl {user} http_auth_user -m str -- {word(name)}"
        if hashed.startswith(_APR1):
            salt, expected = hashed.removeprefix(_APR1).split("$")
            yield f"http-request lua.apr1 {word(salt)} {word(expected)} if {user}"
        elif hashed.startswith(_SHA1):
            digest = word(hashed.removeprefix(_SHA1))
            yield f"{accept} {user} {{ http_auth_pass,sha1,base64 -m str -- {digest} }}"
    realm = auth.realm.replace("\\", "\\\\").replace('"', '\\"')
    challenge = template(f'Basic realm="{realm}"')
    yield (
        "http-request return status 401 content-type text/plain string 'Authentication required.' "
        f"hdr WWW-Authenticate {challenge} unless {{ var(txn.authenticated) -m found }}"
    )
    yield "http-request del-header Authorization"
