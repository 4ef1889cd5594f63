"""The world outside the machines: the namespaces in which the script, the bridges and the clients live.

    the script as it was called      only waits
      the janitor                    in its own session, so that no signal for the script's group reaches it
        the script again             process 1 of new pid, network and mount namespaces
          the machines

When the third ends, the kernel ends everything below it and drops links and mounts. Files and cgroups would stay: the
janitor removes them. It learns of the first one's end, by whatever signal, from a pipe.
"""

import os
import select
import shutil
import signal
import subprocess
import sys
import tempfile
import traceback
from pathlib import Path

from . import cgroups, disks

SCRATCH_VARIABLE = "MARTLET_MACHINES_SCRATCH"
# One cgroup competes as one process does. This one holds several machines.
CPU_WEIGHT = 4


def scratch() -> Path:
    """The run's directory, which goes with it. Its cgroup has the same name."""
    if SCRATCH_VARIABLE not in os.environ:
        raise RuntimeError("call go_outside() first: machines are never made in the caller's network")
    return Path(os.environ[SCRATCH_VARIABLE])


def go_outside() -> None:
    """Runs the script again in namespaces of its own, and returns only there."""
    if SCRATCH_VARIABLE in os.environ and os.getpid() == 1:
        subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
        return
    if os.geteuid() != 0:
        sys.exit("machines are made of namespaces, which need root")
    sys.stdout.flush()
    caller_gone, caller_alive = os.pipe()
    janitor = os.fork()
    if janitor == 0:
        status = 1
        try:
            os.close(caller_alive)
            os.setsid()
            status = _run_and_clean_up(caller_gone)
        except Exception:
            traceback.print_exc()
        finally:
            os._exit(status)
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: os.write(caller_alive, b"."))
    sys.exit(os.waitstatus_to_exitcode(os.waitpid(janitor, 0)[1]))


def _run_and_clean_up(caller_gone: int) -> int:
    directory = Path(tempfile.mkdtemp(prefix="martlet-machines-"))
    try:
        cgroups.create(directory.name)
        cgroups.set_cpu_weight(directory.name, CPU_WEIGHT)
        # No proxy can be reached from in there.
        environment = {name: value for name, value in os.environ.items() if not name.lower().endswith("_proxy")}
        environment |= {SCRATCH_VARIABLE: str(directory), "PYTHONUNBUFFERED": "1", "PYTHONDONTWRITEBYTECODE": "1"}
        script = subprocess.Popen(
            ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc", sys.executable]
            + sys.orig_argv[1:],
            env=environment,
        )
        select.select([caller_gone, os.pidfd_open(script.pid)], [], [])
        # A process that waits for a stalled disk would outlive the script.
        mounted = disks.open_all(Path(f"/proc/{script.pid}/root{directory}"))
        script.kill()
        for folder in mounted:
            disks.thaw(folder)
        status = script.wait()
        return status if status >= 0 else 128 - status
    finally:
        # The cgroups first: when they are gone, no process writes files any more.
        cgroups.remove(directory.name)
        shutil.rmtree(directory)
