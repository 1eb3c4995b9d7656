"""The first program inside proot, which forks the container's process and then exits.

proot's own exit code is that of whichever process exits last, and proot ignores stop signals. As an
orphan, the container's process becomes a child of the shim, which can signal it and wait for it.
This step also keeps the container's environment and seccomp profile from applying to proot itself.
Every import here delays each exec probe.
"""

import _signal  # type: ignore[import-not-found]  # `signal` and `socket` are slow to import.
import _socket
import marshal
import os

from cluster.engine.executors import executable
from cluster.engine.system import landlock, linux


def main() -> None:
    """Start the requested process, and report its PID and then any error.

    The descriptors arrive through the socket at stdin, because proot keeps inherited ones open.
    """
    control = _socket.socket(fileno=os.dup(0))
    descriptors = memoryview(control.recvmsg(1, 256)[1][0][2]).cast("i")
    request_file, report, stdin, stdout, stderr, *rulesets = descriptors
    with open(request_file, "rb") as file:
        request = marshal.loads(file.read())
    parent = os.getpid()
    if os.fork():
        os._exit(0)
    try:
        os.set_inheritable(report, False)
        os.write(report, b"%d\n" % os.getpid())
        while os.getppid() == parent:
            os.sched_yield()
        os.setsid()
        for number, descriptor in enumerate((stdin, stdout, stderr)):
            os.dup2(descriptor, number)
        if request["terminal"]:
            from cluster.engine.system import terminal

            terminal.take(0)
        for number in (_signal.SIGPIPE, _signal.SIGXFSZ):  # Python ignores these at startup.
            _signal.signal(number, _signal.SIG_DFL)
        _change_directory(request["cwd"])
        for ruleset in rulesets:
            landlock.enforce(ruleset)
        linux.close_files_except(report)
        if request["seccomp"]:
            linux.install_seccomp_filter(request["seccomp"])
        executable.run(request["args"], request["env"])
    except BaseException as failure:
        os.write(report, str(failure).encode(errors="replace"))
    finally:
        os._exit(1)


def _change_directory(cwd: str) -> None:
    try:
        os.makedirs(cwd, exist_ok=True)
        os.chdir(cwd)
    except OSError as error:
        raise OSError(f'chdir to cwd ("{cwd}") failed: {error.strerror}') from None
