"""Starts, confines and stops processes on this host."""

import os
import signal
import socket
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Any

Command = Sequence[str | Path]
_given_ports: set[int] = set()


def start_process(command: Command, log: str | Path, *, append: bool = False, **options: Any) -> subprocess.Popen[bytes]:
    """Starts a command whose output and errors go to the file `log`. `options` are those of `Popen`."""
    with open(log, "ab" if append else "wb") as file:
        return subprocess.Popen(command, stdout=file, stderr=file, **options)


def kill_process(process: subprocess.Popen[bytes]) -> None:
    """Sends SIGKILL, and waits until the process has exited."""
    process.kill()
    process.wait()


def stop_processes(*processes: subprocess.Popen[bytes], seconds: float, how: int = signal.SIGTERM) -> None:
    """Sends the signal `how` to all processes. Then waits up to `seconds` for each in turn, and kills it if it still runs."""
    for process in processes:
        process.send_signal(how)
    for process in processes:
        try:
            process.wait(seconds)
        except subprocess.TimeoutExpired:
            kill_process(process)


def free_port() -> int:
    """Returns an unused TCP port of 127.0.0.1. No port is returned twice, because its server may not have bound it yet."""
    while True:
        with socket.socket() as probe:
            probe.bind(("127.0.0.1", 0))
            port: int = probe.getsockname()[1]
        if port not in _given_ports:
            _given_ports.add(port)
            return port


def enter_own_network() -> None:
    """Restarts the running script in a new network namespace, and returns only there. Needs root."""
    if not os.environ.get("MARTLET_OWN_NETWORK"):
        os.execvpe("unshare", ["unshare", "--net", sys.executable, *sys.argv], os.environ | {"MARTLET_OWN_NETWORK": "1"})
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)


def create_memory_cgroup(name: str, mebibytes: int) -> Path:
    """Creates a cgroup, v1 or v2, with a memory limit. The caller removes the returned folder. Needs root."""
    is_v1 = os.path.isdir("/sys/fs/cgroup/memory")
    cgroup = Path("/sys/fs/cgroup/memory" if is_v1 else "/sys/fs/cgroup", name)
    cgroup.mkdir()
    try:
        (cgroup / ("memory.limit_in_bytes" if is_v1 else "memory.max")).write_text(str(mebibytes << 20))
    except OSError:
        cgroup.rmdir()
        raise
    return cgroup


def in_cgroup(cgroup: Path, command: Sequence[str]) -> list[str]:
    """Returns a command that joins `cgroup` and then executes `command`."""
    return ["sh", "-c", f'echo $$ >{cgroup}/cgroup.procs && exec "$@"', "-", *command]
