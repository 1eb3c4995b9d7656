"""Sources for apt and pip on the switch of emulated hosts, packed from the installed files."""

from __future__ import annotations

import hashlib
import re
import shutil
import subprocess
import zipfile
from collections.abc import Mapping
from pathlib import Path

from actors.hosts import package
from cluster.lab.harness.host_profiles import EXTERNAL
from cluster.lab.harness.hosts import SWITCH, Hosts

URL = "http://www.test"


def _web_root(hosts: Hosts) -> Path:
    """Return the directory that is served at `URL`."""
    root = hosts.shared / "www"
    if not root.exists():
        root.mkdir()
        server = ["busybox", "httpd", "-p", f"{EXTERNAL}:80", "-h", str(root)]
        subprocess.run([*hosts.as_root(SWITCH), *server], check=True)
    return root


def add_apt_source(hosts: Hosts, packages: Mapping[str, Path], options: str) -> None:
    """Make an unsigned repository the only source of host 1.

    Each package has one file, and depends on the following packages.
    """
    root, entries, names = _web_root(hosts), [], list(packages)
    architecture = subprocess.check_output(["dpkg", "--print-architecture"], text=True).strip()
    for name, file in packages.items():
        tree, archive = root / name, root / f"{name}.deb"
        for directory in (tree / "DEBIAN", tree / file.parent.relative_to("/")):
            directory.mkdir(parents=True, exist_ok=True)
        shutil.copy(file, tree / file.relative_to("/"))
        control = f"Package: {name}\nVersion: 99\nArchitecture: {architecture}\n"
        if following := names[names.index(name) + 1 :]:
            control += f"Depends: {', '.join(following)}\n"
        (tree / "DEBIAN/control").write_text(f"{control}Maintainer: test\nDescription: test\n")
        subprocess.run(["dpkg-deb", "-Znone", "--build", tree, archive], check=True)
        size, digest = archive.stat().st_size, hashlib.sha256(archive.read_bytes()).hexdigest()
        entries.append(f"{control}Filename: {name}.deb\nSize: {size}\nSHA256: {digest}\n")
    (root / "Packages").write_text("\n".join(entries))
    settings = hosts.system(1) / "etc/apt"
    shutil.rmtree(settings)
    settings.mkdir()
    (settings / "sources.list").write_text(f"deb {options} {URL} ./\n")


def add_pip_source(hosts: Hosts) -> None:
    """Make wheels of raykube's dependencies the only source of the user on host 1."""
    root, links = _web_root(hosts), []
    for each in (*package.distributions("raykube")[1:], *package.distributions("setuptools")):
        tag = re.findall(r"Tag: (\S+)", each.read_text("WHEEL") or "")[-1]
        wheel = f"{re.sub(r'[-.]', '_', each.name)}-{each.version}-{tag}.whl"
        with zipfile.ZipFile(root / wheel, "w", strict_timestamps=False) as archive:
            for name, path in package.installed_files(each):
                archive.write(path, name)
        links.append(f'<a href="{wheel}">{wheel}</a>')
    (root / "index.html").write_text("\n".join(["<!DOCTYPE html>", *links]))
    config = f"[global]\nno-index = true\nfind-links = {URL}/\ntrusted-host = www.test\n"
    write = [*hosts.inside(1), "sh", "-c", "mkdir -p ~/.config/pip && cat >~/.config/pip/pip.conf"]
    subprocess.run(write, input=config.encode(), env=hosts.environment, check=True)
