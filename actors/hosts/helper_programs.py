"""Private copies of the system programs that raykube runs, for hosts that lack them.

A bundle contains a program with all its libraries and their dynamic loader, so it runs on any
distribution with the same CPU architecture. Bundles are installed outside of clusters' directories
and Ray's packages, and never change, because running containers depend on them.
"""

from __future__ import annotations

import hashlib
import os
import re
import resource
import shutil
import subprocess
import tempfile
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path

from actors import state_files, user_directories, user_files

Bundle = Mapping[str, bytes]
"""The contents of a bundle's files, by relative path."""


@dataclass(frozen=True)
class Helper:
    package: str
    """The name of the Debian and Ubuntu package."""
    version_option: str = "--version"
    executable: str = ""
    """The file name of a program that serves several commands."""
    other_commands: tuple[str, ...] = ()
    plugins: str = ""
    """A pattern for the libraries below /usr that the program loads at runtime."""
    is_on_conda_forge: bool = False


HELPERS = {
    "proot": Helper("proot"),
    "slirp4netns": Helper("slirp4netns", is_on_conda_forge=True),
    "nft": Helper("nftables"),
    "iptables": Helper(
        "iptables",
        executable="xtables-nft-multi",
        other_commands=("iptables-save", "iptables-restore",
                        "ip6tables", "ip6tables-save", "ip6tables-restore"),
        plugins="xtables/*.so",
    ),
    "haproxy": Helper("haproxy", "-v"),
}  # fmt: skip
_SYSTEM_PATH = ("/usr/sbin", "/sbin")
_OPEN_FILES_MAX = 1 << 20
"""Some hosts allow a billion files, and some programs allocate memory for each possible one."""
_TIMEOUT_S = 60.0
_LAUNCHER = """#!/bin/sh
bundle=${{0%/*}}/../{bundle}
{setup}exec "$bundle/loader/{name}" --library-path "$bundle/lib" "$bundle/bin/{command}" "$@"
"""
"""The loader has the program's name, which `ps` shows."""


def directory() -> Path:
    """Return the directory of the bundles. Hosts of several architectures may share a home."""
    return user_directories.data() / f"helpers-{os.uname().machine}"


def _search_path() -> str:
    path = os.get_exec_path()
    extra = [each for each in (*_SYSTEM_PATH, str(directory() / "bin")) if each not in path]
    return os.pathsep.join([*path, *extra])


def prepare_process() -> None:
    """Append the helper programs to PATH, and raise the soft limit on open files."""
    os.environ["PATH"] = _search_path()
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, min(hard, _OPEN_FILES_MAX)), hard))


def find(name: str) -> str | None:
    return shutil.which(name, path=_search_path())


def missing(names: Iterable[str]) -> list[str]:
    return [name for name in names if find(name) is None]


def pack_installed(name: str) -> Bundle:
    """Return a bundle of the program that this host uses. Raises OSError."""
    if find(name) != str(directory() / "bin" / name):
        return _pack(name, _search_path(), Path("/"), [])
    bundle = (directory() / name).resolve(strict=True)
    paths = [path for path in bundle.glob("*/*") if not path.is_symlink()]
    return {str(path.relative_to(bundle)): path.read_bytes() for path in paths}


def pack_extracted(name: str, root: Path) -> Bundle:
    """Return a bundle from the packages that were extracted into `root`. Raises OSError."""
    path = os.pathsep.join(str(root / each) for each in ("usr/bin", "usr/sbin", "bin", "sbin"))
    libraries = [*root.glob("usr/lib/*-linux-*"), *root.glob("lib/*-linux-*"), root / "usr/lib"]
    return _pack(name, path, root, libraries)


def _pack(name: str, search_path: str, root: Path, library_path: list[Path]) -> Bundle:
    helper = HELPERS[name]
    program = shutil.which(helper.executable or name, path=search_path)
    if program is None:
        raise OSError(f"{helper.executable or name} was not found")
    parents = ("usr/lib*", "usr/lib/*-linux-*") if helper.plugins else ()
    plugins = [path for parent in parents for path in root.glob(f"{parent}/{helper.plugins}")]
    search = os.pathsep.join(map(str, library_path))
    listing = _run("ldd", program, *plugins, LD_LIBRARY_PATH=search).stdout
    if absent := re.findall(r"(\S+) => not found", listing):
        raise OSError(f"{name} needs the library {absent[0]}, which was not found")
    paths = {f"bin/{name}": Path(program)} | {f"lib/{path.name}": path for path in plugins}
    for library, path in re.findall(r"^\t(?:(\S+) => )?(/.*) \(0x", listing, re.MULTILINE):
        is_loader = not library or library.startswith("/")
        paths[f"loader/{name}" if is_loader else f"lib/{library}"] = Path(path)
    return {relative: path.read_bytes() for relative, path in paths.items()}


def install(name: str, bundle: Bundle) -> None:
    """Install a bundle, and put its commands on PATH if the program runs. Raises OSError."""
    digest = hashlib.sha256(b"".join(content for _, content in sorted(bundle.items()))).hexdigest()
    target, helper = directory() / f"{name}-{digest[:12]}", HELPERS[name]
    commands = (*helper.other_commands, name)  # `find` succeeds once the last command exists.
    user_files.make_directories(directory() / "bin", mode=0o755)
    with tempfile.TemporaryDirectory(dir=directory(), prefix=".new-") as temporary:
        new, launchers = Path(temporary, target.name), Path(temporary, "bin")
        for relative, content in bundle.items():
            _write_executable(new / relative, content)
        for command in helper.other_commands:
            (new / "bin" / command).symlink_to(name)
        launchers.mkdir()
        for command in commands:
            _write_launcher(launchers / command, name, new)
        if (result := _run(launchers / name, helper.version_option)).returncode:
            cause = result.stderr.strip()[-300:] or f"exit code {result.returncode}"
            raise OSError(f"{name} does not run on this host: {cause}")
        try:
            new.rename(target)
        except OSError:
            if not target.exists():  # Another host with the same home may have been faster.
                raise
        state_files.replace_link(directory() / name, target.name)
        for command in commands:
            (launchers / command).replace(directory() / "bin" / command)


def _write_launcher(path: Path, name: str, bundle: Path) -> None:
    if not (bundle / "loader").exists():  # The program is statically linked.
        path.symlink_to(f"../{bundle.name}/bin/{name}")
        return
    setup = 'export XTABLES_LIBDIR="$bundle/lib"\n' if HELPERS[name].plugins else ""
    script = _LAUNCHER.format(bundle=bundle.name, setup=setup, name=name, command=path.name)
    _write_executable(path, script.encode())


def _write_executable(path: Path, content: bytes) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    state_files.write_durable(path, content)
    path.chmod(0o755)


def _run(*command: str | Path, **variables: str) -> subprocess.CompletedProcess[str]:
    environment = {"PATH": _search_path(), "LC_ALL": "C", **variables}
    try:
        return subprocess.run(
            command, env=environment, capture_output=True, errors="replace", timeout=_TIMEOUT_S
        )
    except subprocess.TimeoutExpired as error:
        raise OSError(str(error)) from None
