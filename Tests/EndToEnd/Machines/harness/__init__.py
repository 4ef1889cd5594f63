"""Machines for tests: namespaces of this kernel behind a bridge. It needs root, and knows nothing of Martlet.

    import harness

    harness.go_outside()                      # first of all: the script runs again, in namespaces of its own
    with harness.Site() as site:
        a, b = site.add("a"), site.add("b", default_route=False)
        server = a.start(["busybox", "httpd", "-f"], log="httpd")
        print(b.run(["busybox", "wget", "-O-", f"http://{a.address}/"], check=False).output)
        a.lose_power()
        a.power_on(site.new_address())
"""

import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2]))
from testkit.polling import Failure, wait_until

from .machine import CommandFailed, Machine, Outcome, Process, url_host
from .outside import go_outside, scratch
from .site import Site

__all__ = [
    "CommandFailed", "Failure", "Machine", "Outcome", "Process", "Site", "go_outside", "scratch", "url_host",
    "wait_until",
]
