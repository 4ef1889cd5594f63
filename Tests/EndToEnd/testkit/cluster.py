"""Starts a cluster on this host: `martlet up`, or only a store and API servers, which are Martlet's or Kubernetes' own."""

import contextlib
import dataclasses
import os
import signal
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import Any, Self

from .client import CONNECTION_ERRORS, APIClient
from .paths import PEERS
from .polling import Failure, wait_until
from .processes import free_port, start_process, stop_processes
from .store import member_flags

KUBERNETES = PEERS / "kubernetes-1.34/bin"
Process = subprocess.Popen[bytes]


@dataclasses.dataclass(kw_only=True)
class Server(APIClient):
    """A process, and its administrator's client."""

    process: Process
    # Benchmarks run servers under valgrind, and send requests that take minutes.
    seconds: float = 900
    keep_alive: bool = True


class LocalCluster(contextlib.ExitStack):
    """A temporary folder and the processes that run in it. The end of `with` stops them, and prints their logs after an error."""

    def __init__(self, martlet: str | Path) -> None:
        super().__init__()
        self.martlet = os.path.abspath(martlet)
        self.folder = Path(self.enter_context(tempfile.TemporaryDirectory(prefix="martlet-")))
        # The data directory of `martlet up`.
        self.data = self.folder / "data"
        self.logs: dict[Process, Path] = {}
        self.push(self._print_logs)

    def __enter__(self) -> Self:
        try:
            self.set_up()
        except BaseException:
            self.__exit__(*sys.exc_info())
            raise
        return self

    def set_up(self) -> None:
        """A subclass starts here what all its users need."""

    def start(self, name: str, *command: object, stop_signal: int = signal.SIGTERM) -> Process:
        log = self.folder / f"{name}-{len(self.logs)}.log"
        process = start_process([str(word) for word in command], log, cwd=self.folder, stdin=subprocess.DEVNULL)
        self.callback(stop_processes, process, seconds=20, how=stop_signal)
        self.logs[process] = log
        return process

    def start_up(self, *flags: object) -> None:
        """Starts `martlet up` as `up`, with `api` as its administrator. Its usual ports need a network namespace of their own."""
        self.up = self.start("up", self.martlet, "up", "--data-dir", self.data, *flags)
        self.callback(self.stop_up)
        self._wait_for(self.up, lambda: all(text in self.logs[self.up].read_text() for text in ("The cluster is ready", "Logs are in")))
        self.api = APIClient.from_pki(self.data / "pki")

    def stop_up(self) -> None:
        """Raises if `martlet up` doesn't stop in time."""
        self.up.terminate()
        self.up.wait(120)

    def start_store(self, *command: object) -> None:
        """Starts `store`, for the API servers below. The default command is Martlet's, and the first API server starts that if needed."""
        port, peer = free_port(), f"http://127.0.0.1:{free_port()}"
        flags = member_flags("default", "store", f"http://127.0.0.1:{port}", peer, f"default={peer}")
        process = self.start("store", *(command or [self.martlet, "store"]), *flags, stop_signal=signal.SIGKILL)
        self.store = Server(port, tls=None, process=process)
        self._wait_for(process, lambda: self.store.send("GET", "/health").status == 200)

    def api_server(self, *command: object) -> Server:
        """Starts an API server on a free port. Its administrator's token is `admin`."""
        if not hasattr(self, "store"):
            self.start_store()
        (self.folder / "tokens").write_text('admin,admin,1,"system:masters"\n')
        port = free_port()
        flags = f"--etcd-servers=http://127.0.0.1:{self.store.port}", f"--secure-port={port}", "--token-auth-file=tokens"
        server = Server(port, token="admin", process=self.start("apiserver", *command, *flags, stop_signal=signal.SIGKILL))
        self._wait_for(server.process, lambda: server.send("GET", "/readyz").status == 200)
        return server

    def ours(self, *wrapper: str, like_real: bool = True) -> Server:
        flags = ["--emulated-version=1.34"] if like_real else []
        return self.api_server(*wrapper, self.martlet, "apiserver", "--data-dir=apiserver", *flags)

    def real(self, *flags: str) -> Server:
        if not (KUBERNETES / "kube-apiserver").exists():
            sys.exit("Kubernetes 1.34 is missing: run Scripts/prepare/fetch-peers")
        subprocess.run(["openssl", "genrsa", "-out", self.folder / "key", "2048"], check=True, capture_output=True, timeout=120)
        return self.api_server(
            KUBERNETES / "kube-apiserver", "--bind-address=127.0.0.1", "--advertise-address=192.0.2.1",
            "--cert-dir=real", "--service-account-key-file=key", "--service-account-signing-key-file=key",
            "--service-account-issuer=https://kubernetes.default.svc", "--service-cluster-ip-range=10.96.0.0/12", *flags)

    def _wait_for(self, process: Process, is_ready: Callable[[], bool]) -> None:
        name = self.logs[process].stem
        wait_until(f"{name} is ready", lambda: process.poll() is not None or is_ready(), 180, CONNECTION_ERRORS, interval=0.05)
        if process.poll() is not None:
            raise Failure(f"{name} has exited with {process.returncode}")

    def _print_logs(self, _type: Any, error: BaseException | None, _traceback: Any) -> None:
        if isinstance(error, Exception):
            for log in self.logs.values():
                print(f"--- {log.name}\n{log.read_text(errors='replace')[-3000:]}", file=sys.stderr)
