"""Process 1 of a machine: mounts its file systems, starts commands and reaps orphans.

Its arguments are NAME DISK CGROUP LISTENER. Each connection to the Unix socket LISTENER (a descriptor) is one command.
Messages are JSON, one to a packet:

    client   {"command": [...], "environment": {...}}, with descriptors for standard output and error
    init     {"pid": 7} or {"error": "..."}
    client   {"signal": 15}, any number of times
    init     {"status": 0}, negative for a signal
"""

import contextlib
import ctypes
import json
import os
import select
import signal
import socket
import stat
import sys
import uuid
from pathlib import Path

from . import cgroups

LARGEST_MESSAGE = 1 << 16
# The machine sees the host's files there, and keeps its changes to itself.
OVERLAID = ("/etc", "/usr", "/var/lib", "/var/log")
# A cluster on the host may have these, or create and remove them at any time. A new machine has none of them.
# An overlay can't list a folder whose counterpart on the host was removed, so each is hidden even while it is absent.
HIDDEN: tuple[str, ...] = (
    "etc/cni", "etc/martlet", "var/lib/cni", "var/lib/kubelet", "var/lib/martlet", "var/log/containers", "var/log/pods",
)

_CLONE_NEWCGROUP = 0x02000000
_MS_BIND, _MS_REC, _MS_SHARED = 0x1000, 0x4000, 0x100000
_MNT_DETACH = 2
_libc = ctypes.CDLL(None, use_errno=True)


def _check(result: int, what: str) -> None:
    if result != 0:
        raise OSError(ctypes.get_errno(), f"{what}: {os.strerror(ctypes.get_errno())}")


def _mount(source: str, target: str | Path, kind: str = "", flags: int = 0, options: str = "") -> None:
    result = _libc.mount(source.encode(), os.fsencode(target), kind.encode(), ctypes.c_ulong(flags), options.encode())
    _check(result, f"mount {target}")


def _mount_sys(cgroup: str) -> None:
    """Makes `cgroup` the root of all hierarchies, and shows the machine's own interfaces in /sys."""
    hierarchies = cgroups.hierarchies()
    mounts = {line.split()[1]: line.split()[2:4] for line in Path("/proc/self/mounts").read_text().splitlines()}
    links = {link: os.readlink(link) for link in cgroups.ROOT.iterdir() if link.is_symlink()}
    for hierarchy in hierarchies:
        (hierarchy.base / cgroup / "cgroup.procs").write_text("0")
    _check(_libc.unshare(_CLONE_NEWCGROUP), "unshare")
    _check(_libc.umount2(b"/sys", _MNT_DETACH), "umount /sys")
    _mount("sysfs", "/sys", "sysfs")
    if all(hierarchy.mount_point != cgroups.ROOT for hierarchy in hierarchies):
        _mount("tmpfs", cgroups.ROOT, "tmpfs", options="mode=755")
        for link, target in links.items():
            link.symlink_to(target)
    for hierarchy in hierarchies:
        kind, options = mounts[str(hierarchy.mount_point)]
        hierarchy.mount_point.mkdir(exist_ok=True)
        kept = [option for option in options.split(",") if not option.endswith("atime") and option[:2] != "no"]
        kept = [option for option in kept if not option.startswith("release_agent")]
        _mount(kind, hierarchy.mount_point, kind, options="" if hierarchy.is_version_2 else ",".join(kept))
        if hierarchy.is_version_2:
            # As systemd does: a cgroup with processes can't give controllers to its children.
            (hierarchy.mount_point / "init.scope").mkdir()
            (hierarchy.mount_point / "init.scope/cgroup.procs").write_text("0")


def boot(name: str, disk: Path, cgroup: str) -> None:
    socket.sethostname(name)
    _mount_sys(cgroup)
    _mount("tmpfs", "/run", "tmpfs", options="mode=755")
    # Programs such as faketime name their files there by pid, and pids repeat from machine to machine.
    _mount("tmpfs", "/dev/shm", "tmpfs")
    Path("/run/boot_id").write_text(f"{uuid.uuid4()}\n")
    _mount("/run/boot_id", "/proc/sys/kernel/random/boot_id", flags=_MS_BIND)
    for hidden in HIDDEN:
        whiteout = disk / "changes" / hidden
        if not os.path.lexists(whiteout):
            whiteout.parent.mkdir(parents=True, exist_ok=True)
            os.mknod(whiteout, stat.S_IFCHR)
    for directory in OVERLAID:
        upper, work = disk / "changes" / directory[1:], disk / "overlay" / directory[1:]
        upper.mkdir(parents=True, exist_ok=True)
        work.mkdir(parents=True, exist_ok=True)
        _mount("overlay", directory, "overlay", options=f"lowerdir={directory},upperdir={upper},workdir={work}")
    own_files = {
        "hostname": name,
        "hosts": f"127.0.0.1 localhost\n127.0.1.1 {name}",
        "machine-id": uuid.uuid5(uuid.NAMESPACE_URL, str(disk)).hex,
        "resolv.conf": "# No name server can be reached from here.",
    }
    for file, text in own_files.items():
        # It may be a link that leads out of the overlay.
        Path("/etc", file).unlink(missing_ok=True)
        Path("/etc", file).write_text(text + "\n")
    _mount("", "/", flags=_MS_REC | _MS_SHARED)
    os.chdir(disk)


class Init:
    def __init__(self, listener: socket.socket) -> None:
        self.listener = listener
        # The commands that run, by pid, while their clients listen.
        self.clients: dict[int, socket.socket] = {}

    def serve(self) -> None:
        child_ended, wake = os.pipe2(os.O_NONBLOCK | os.O_CLOEXEC)
        signal.set_wakeup_fd(wake, warn_on_full_buffer=False)
        signal.signal(signal.SIGCHLD, lambda *_: None)
        while True:
            sources: list[int | socket.socket] = [child_ended, self.listener, *self.clients.values()]
            ready, _, _ = select.select(sources, [], [])
            for pid, client in list(self.clients.items()):
                if client in ready:
                    self._pass_signal(pid, client)
            if self.listener in ready:
                self._start(self.listener.accept()[0])
            if child_ended in ready:
                os.read(child_ended, 4096)
                self._reap()

    def _start(self, client: socket.socket) -> None:
        message, descriptors, _, _ = socket.recv_fds(client, LARGEST_MESSAGE, 2)
        if not message:
            return client.close()
        request = json.loads(message)
        actions: list[tuple[int, ...]] = [(os.POSIX_SPAWN_DUP2, descriptors[index], index + 1) for index in (0, 1)]
        for descriptor in descriptors:
            os.set_inheritable(descriptor, False)
        os.environ["PATH"] = request["environment"]["PATH"]
        try:
            pid = os.posix_spawnp(
                request["command"][0], request["command"], request["environment"], file_actions=actions,
                setsid=True, setsigdef=(signal.SIGINT, signal.SIGQUIT, signal.SIGPIPE, signal.SIGXFSZ),
            )
            self.clients[pid] = client
            self._tell(client, {"pid": pid})
        except OSError as error:
            self._tell(client, {"error": str(error)})
            client.close()
        for descriptor in descriptors:
            os.close(descriptor)

    def _pass_signal(self, pid: int, client: socket.socket) -> None:
        with contextlib.suppress(ConnectionError):
            if message := client.recv(LARGEST_MESSAGE):
                return os.kill(pid, json.loads(message)["signal"])
        self.clients.pop(pid).close()

    def _reap(self) -> None:
        with contextlib.suppress(ChildProcessError):
            while (ended := os.waitpid(-1, os.WNOHANG))[0]:
                if client := self.clients.pop(ended[0], None):
                    self._tell(client, {"status": os.waitstatus_to_exitcode(ended[1])})
                    client.close()

    @staticmethod
    def _tell(client: socket.socket, message: dict[str, object]) -> None:
        with contextlib.suppress(ConnectionError):
            client.send(json.dumps(message).encode())


def main() -> None:
    boot(sys.argv[1], Path(sys.argv[2]), sys.argv[3])
    os.set_inheritable(int(sys.argv[4]), False)
    Init(socket.socket(fileno=int(sys.argv[4]))).serve()
