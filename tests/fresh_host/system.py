"""A minimal Debian in its own namespaces, with a copy of the project that has no git history."""

from __future__ import annotations

import contextlib
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from actors import files, user_directories
from capabilities.catalogue import PROJECT

ROOT, USER, CONTAINER = ACCOUNTS = ("root", "user", "container")
USER_ID = 1000
_PACKAGES = "python3,git,ca-certificates"
_CA_FILE = "etc/ssl/certs/ca-certificates.crt"
_INHERITED = (
    *("CI", "RAYKUBE_CLIENT_SOURCES", "PIP_INDEX_URL", "PIP_CERT", "SSL_CERT_FILE"),
    *("http_proxy", "https_proxy", "no_proxy"),
)
"""The variables with which this host reaches package repositories."""
_SLIRP_NAME_SERVER = "10.0.2.3"
_DEAD_END = """
ip link add eth0 type veth peer name cable
ip link set cable up
ip link set eth0 up
ip address add 10.0.2.100/24 dev eth0
ip route add default via 10.0.2.2
"""


def base_image(suite: str) -> Path:
    """Return the root directory of a minimal Debian, which is built once."""
    image = user_directories.cache() / "minimal-debian" / suite
    image.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    with files.locked(image.parent), tempfile.TemporaryDirectory(dir=image.parent) as work:
        if not image.exists():
            options = ["--quiet", "--variant=minbase", f"--include={_PACKAGES}"]
            command = ["unshare", "--mount", "mmdebstrap", *options, suite, f"{work}/root"]
            subprocess.run(command, check=True)
            os.rename(f"{work}/root", image)
    return image


@dataclass
class System:
    account: str
    init_pid: int

    @property
    def root(self) -> Path:
        """The system's root directory, with its mounts."""
        return Path(f"/proc/{self.init_pid}/root")

    @property
    def home(self) -> str:
        return "/home/user" if self.account == USER else "/root"

    @property
    def clone(self) -> str:
        return f"{self.home}/raykube"

    def command(self, *words: str) -> list[str]:
        """Wrap a command, so that the account runs it in the clone."""
        path = "/usr/local/bin:/usr/bin:/bin"
        if self.account != USER:
            path += ":/usr/sbin:/sbin"
        variables = [f"{name}={os.environ[name]}" for name in _INHERITED if name in os.environ]
        return [
            *("nsenter", f"--target={self.init_pid}", "--net", "--pid", "--ipc", "--uts"),
            *(sys.executable, "-m", "fresh_host.login", self.account, str(self.init_pid)),
            *("env", "-i", "-C", self.clone, f"HOME={self.home}", f"PATH={path}", "LANG=C"),
            *variables,
            *words,
        ]

    def configure_network(self, script: str) -> None:
        command = ["nsenter", f"--target={self.init_pid}", "--net", "sh", "-ec", script]
        subprocess.run(command, check=True)

    @contextlib.contextmanager
    def online(self) -> Iterator[None]:
        """Connect the system to the host's network. Afterwards, its default route leads nowhere."""
        options = ["--configure", "--mtu=65520", "--disable-host-loopback"]
        readable, writable = os.pipe()
        command = ["slirp4netns", *options, f"--ready-fd={writable}", str(self.init_pid), "eth0"]
        quiet = subprocess.DEVNULL
        with subprocess.Popen(command, pass_fds=[writable], stdout=quiet, stderr=quiet) as slirp:
            try:
                os.close(writable)
                with open(readable, "rb") as ready:
                    if not ready.read(1):
                        raise OSError("slirp4netns failed to start: check /dev/net/tun")
                # Ray's head may query the metadata addresses of clouds.
                self.configure_network("ip route add unreachable 169.254.0.0/16")
                yield
            finally:
                slirp.terminate()
        self.configure_network(_DEAD_END)
        # Without a name server, lookups must fail at once instead of timing out.
        self.configure_network(f"ip route add unreachable {_SLIRP_NAME_SERVER}")

    def processes(self) -> list[str]:
        """Return the command lines of all live processes except the first."""
        commands = []
        for directory in self.root.glob("proc/[0-9]*"):
            with contextlib.suppress(OSError):
                words = (directory / "cmdline").read_text(errors="replace")
                if words and directory.name != "1":
                    commands.append(words.replace("\0", " ").strip())
        return commands


@contextlib.contextmanager
def booted(image: Path, account: str) -> Iterator[System]:
    """Yield a running copy of the image, and delete it afterwards."""
    with tempfile.TemporaryDirectory(prefix="rk-fresh-") as directory:
        root = Path(directory, "root")
        subprocess.run(["cp", "-a", image, root], check=True)
        shutil.copy(f"/{_CA_FILE}", root / _CA_FILE)
        (root / "etc/resolv.conf").write_text(f"nameserver {_SLIRP_NAME_SERVER}\n")
        (root / "etc/hosts").write_text("127.0.0.1 localhost fresh\n::1 localhost\n")
        if account == USER:
            add_user = ["useradd", "--create-home", f"--uid={USER_ID}", "user"]
            subprocess.run(["chroot", root, *add_user], check=True)
        command = [
            *("unshare", "--mount", "--net", "--pid", "--ipc", "--uts", "--kill-child"),
            *("sh", str(Path(__file__).with_name("boot.sh")), str(root), account),
        ]
        # The first process exits when its input closes, which kills all the others.
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as unshare:
            if not (unshare.stdout and unshare.stdout.readline()):
                raise OSError("the minimal system failed to start: see the error above")
            init_pid = Path(f"/proc/{unshare.pid}/task/{unshare.pid}/children").read_text()
            system = System(account, int(init_pid))
            copy_project(root / system.clone[1:], USER_ID if account == USER else 0)
            yield system


def copy_project(target: Path, owner: int) -> None:
    """Copy the files that a clone would have, including uncommitted changes."""
    ignored = [line.strip("/") for line in (PROJECT / ".gitignore").read_text().split()]
    shutil.copytree(PROJECT, target, ignore=shutil.ignore_patterns(".git", *ignored))
    subprocess.run(["chown", "-R", f"{owner}:{owner}", target], check=True)
