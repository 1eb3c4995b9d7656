"""Images of Redis, PostgreSQL and nginx, built from the host's Debian packages.

Like the official images, they have their own users and groups, declare volumes, and start as root
with an entry point that changes owners and then the user. All of them contain busybox, and the file
/etc/image-name, which no host has.
"""

from __future__ import annotations

import gzip
import io
import json
import os
import re
import subprocess
import tarfile
from pathlib import Path
from typing import Any

from image_archives import BUSYBOX, layer
from registries import digest

POSTGRES = max(Path("/usr/lib/postgresql").glob("*/bin/postgres"), default=Path("/no/bin/postgres"))
PROGRAMS = ("/usr/bin/redis-server", "/usr/sbin/nginx", "/usr/sbin/gosu", str(POSTGRES), "busybox")
PATH = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
SHADOW_GROUP, STAFF_GROUP = 42, 50

REDIS_ENTRY = """#!/bin/sh
set -e
case "$1" in -*) set -- redis-server "$@" ;; esac
[ "$1" = redis-server ] || exec "$@"
if [ "$(id -u)" = 0 ]; then
    chown -R redis .
    exec gosu redis "$0" "$@"
fi
exec "$@" --protected-mode no
"""
POSTGRES_ENTRY = """#!/bin/sh
set -e
[ "$1" = postgres ] || exec "$@"
mkdir -p "$PGDATA"
if [ "$(id -u)" = 0 ]; then
    chmod 700 "$PGDATA"
    chown -R postgres "$PGDATA" /var/run/postgresql
    exec gosu postgres "$0" "$@"
fi
if [ ! -e "$PGDATA/PG_VERSION" ]; then
    echo "${POSTGRES_PASSWORD:?}" >/tmp/password
    initdb --username=postgres --pwfile=/tmp/password --no-sync
    echo "host all all all scram-sha-256" >>"$PGDATA/pg_hba.conf"
    printf "listen_addresses = '*'\\njit = off\\n" >>"$PGDATA/postgresql.conf"
fi
exec "$@"
"""
NGINX_CONFIG = """
user nginx;
pid /var/run/nginx.pid;
error_log /var/log/nginx/error.log notice;
events {}
http {
    access_log /var/log/nginx/access.log;
    server {
        listen 80;
        root /usr/share/nginx/html;
    }
}
"""
NGINX_ENTRY = """#!/bin/sh
[ "$1" != nginx ] || echo "nginx in $HOSTNAME" >/usr/share/nginx/html/index.html
exec "$@"
"""


class Layer:
    def __init__(self) -> None:
        self._entries: dict[str, tuple[tarfile.TarInfo, bytes]] = {}

    def add(self, path: str, data: str | bytes = b"", mode: int = 0o644, **fields: Any) -> None:
        """Add an entry and its parent directories. `fields` are attributes of a TarInfo."""
        if (parent := os.path.dirname(path)) != "/" and parent not in self._entries:
            self.directory(parent)
        entry, content = tarfile.TarInfo(path[1:]), os.fsencode(data)
        for name, value in {"mode": mode, "size": len(content), **fields}.items():
            setattr(entry, name, value)
        self._entries[path] = entry, content

    def directory(self, path: str, mode: int = 0o755, uid: int = 0, gid: int = 0) -> None:
        self.add(path, mode=mode, type=tarfile.DIRTYPE, uid=uid, gid=gid)

    def link(self, path: str, target: str) -> None:
        self.add(path, mode=0o777, type=tarfile.SYMTYPE, linkname=target)

    def program(self, source: str | Path, path: str = "") -> None:
        """Copy a program of the host, with its libraries."""
        self.add(path or str(source), Path(source).read_bytes(), 0o755)
        listing = subprocess.run(["ldd", source], capture_output=True, text=True).stdout
        for library in sorted(set(re.findall(r"(/\S+) \(", listing)) - set(self._entries)):
            self.add(library, Path(library).read_bytes(), 0o755)

    def server(self, name: str, user_id: int, entry_point: str) -> None:
        """Add a server's account and entry point."""
        users = {"root": 0, "nobody": 65534, name: user_id}
        groups = users | {"shadow": SHADOW_GROUP, "staff": STAFF_GROUP}
        self.add("/etc/passwd", "".join(f"{u}:x:{n}:{n}::/:/bin/sh\n" for u, n in users.items()))
        self.add("/etc/group", "".join(f"{group}:x:{n}:\n" for group, n in groups.items()))
        self.add("/etc/image-name", f"{name}\n")
        self.add("/usr/local/bin/docker-entrypoint.sh", entry_point, 0o755)

    def packed(self) -> bytes:
        output = io.BytesIO()
        with tarfile.open(fileobj=output, mode="w") as tar:
            for entry, content in self._entries.values():
                tar.addfile(entry, io.BytesIO(content))
        return output.getvalue()


def _base_layers() -> list[bytes]:
    files = Layer()
    files.add("/etc/shadow", "root:*:20000:0:99999:7:::\n", 0o640, gid=SHADOW_GROUP)
    files.add("/etc/nsswitch.conf", "passwd: files\ngroup: files\nhosts: files dns\n")
    files.directory("/var/local", 0o2775, gid=STAFF_GROUP)
    files.link("/var/run", "/run")
    files.program("/usr/sbin/gosu", "/usr/local/bin/gosu")
    return [layer({"bin/busybox": Path(BUSYBOX).read_bytes()}, applets=True), files.packed()]


def _redis(files: Layer) -> dict[str, Any]:
    files.server("redis", 999, REDIS_ENTRY)
    for name in ("redis-server", "redis-cli", "redis-benchmark"):
        files.program(f"/usr/bin/{name}", f"/usr/local/bin/{name}")
    files.directory("/data", uid=999, gid=999)
    return {"Cmd": ["redis-server"], "WorkingDir": "/data", "Volumes": {"/data": {}},
            "ExposedPorts": {"6379/tcp": {}}}  # fmt: skip


def _postgres(files: Layer) -> dict[str, Any]:
    files.server("postgres", 999, POSTGRES_ENTRY)
    root, data = POSTGRES.parents[1], "/var/lib/postgresql/data"
    for name in ("postgres", "initdb", "psql", "pg_isready", "pg_ctl"):
        files.program(root / "bin" / name)
    for name in ("plpgsql.so", "dict_snowball.so"):
        files.program(root / "lib" / name)
    share = Path("/usr/share/postgresql", root.name)
    patterns = ("*", "timezonesets/*", "tsearch_data/*.stop", "extension/plpgsql*")
    needed = [path for pattern in patterns for path in share.glob(pattern)]
    for path in filter(Path.is_file, [*needed, Path("/usr/share/zoneinfo/UTC")]):
        files.add(str(path), path.read_bytes())
    files.directory("/run/postgresql", 0o3777, 999, 999)
    files.directory(data, 0o1777, 999, 999)
    return {"Cmd": ["postgres"], "Env": [f"{PATH}:{root}/bin", f"PGDATA={data}"],
            "Volumes": {data: {}}, "StopSignal": "SIGINT",
            "ExposedPorts": {"5432/tcp": {}}}  # fmt: skip


def _nginx(files: Layer) -> dict[str, Any]:
    files.server("nginx", 101, NGINX_ENTRY)
    files.program("/usr/sbin/nginx")
    files.add("/etc/nginx/nginx.conf", NGINX_CONFIG)
    files.add("/usr/share/nginx/html/index.html", "nginx\n")
    files.directory("/var/lib/nginx")
    files.link("/var/log/nginx/access.log", "/dev/stdout")
    files.link("/var/log/nginx/error.log", "/dev/stderr")
    return {"Cmd": ["nginx", "-g", "daemon off;"], "StopSignal": "SIGQUIT",
            "ExposedPorts": {"80/tcp": {}}}  # fmt: skip


IMAGES = {"redis:7-alpine": _redis, "postgres:15": _postgres, "nginx:stable": _nginx}


def build(name: str, directory: Path, images: dict[str, Any] = IMAGES) -> Path:
    """Write one of `images` as an OCI layout, which `raykube images load` also accepts."""
    files, prefix = Layer(), "application/vnd.oci.image."
    process = {"Entrypoint": ["docker-entrypoint.sh"], "Env": [PATH]} | images[name](files)
    layers = [*_base_layers(), files.packed()]
    (directory / "blobs" / "sha256").mkdir(parents=True)

    def write_blob(data: bytes, kind: str) -> dict[str, Any]:
        (directory / "blobs" / digest(data).replace(":", "/")).write_bytes(data)
        return {"mediaType": prefix + kind, "digest": digest(data), "size": len(data)}

    config = {
        "architecture": "arm64" if os.uname().machine == "aarch64" else "amd64",
        "os": "linux",
        "config": process,
        "rootfs": {"type": "layers", "diff_ids": [digest(each) for each in layers]},
    }
    archives = [gzip.compress(each, compresslevel=0, mtime=0) for each in layers]
    manifest = {
        "schemaVersion": 2,
        "mediaType": f"{prefix}manifest.v1+json",
        "config": write_blob(json.dumps(config).encode(), "config.v1+json"),
        "layers": [write_blob(each, "layer.v1.tar+gzip") for each in archives],
    }
    entry = write_blob(json.dumps(manifest).encode(), "manifest.v1+json")
    full_name = name if "/" in name else f"docker.io/library/{name}"
    entry["annotations"] = {"io.containerd.image.name": full_name}
    (directory / "index.json").write_text(json.dumps({"schemaVersion": 2, "manifests": [entry]}))
    (directory / "oci-layout").write_text('{"imageLayoutVersion": "1.0.0"}')
    return directory
