"""The tools that tests declare: whether this machine has them, and how it gets them."""

from __future__ import annotations

import dataclasses
import json
import os
import subprocess
from collections.abc import Iterable, Sequence
from pathlib import Path

OLDER_BINARY = "MARTLET_OLDER_BINARY"


@dataclasses.dataclass(eq=False)
class Tool:
    """An entry of Tests/tools.json.

    `root` is the user, and `quiet` a machine on which no other test runs. A script of CI's sample that needs `foreground`
    runs among the suites, and not in the processor time that they leave.
    """

    name: str
    includes: Sequence[str] = ()
    # It is present if all these files exist (`a|b`: either), or if the history has this commit, whose store is then built.
    files: Sequence[str] = ()
    commit: str = ""
    # It comes from these packages, from this part of Scripts/prepare/fetch-peers, or as the advice says.
    debian: Sequence[str] = ()
    fetch: str = ""
    advice: str = ""
    # Whether `Scripts/run` installs it too, or whether it is a peer, a test machine or the browser, and so left to `--all`.
    # A run without arguments installs the former, leaves out the latter, and uses any other tool if the machine has it.
    from_run: bool = False
    is_extra: bool = False
    # What is built for it: the programs under test, and other programs of the release build.
    programs: Sequence[str] = ()
    products: Sequence[str] = ()
    # One suite at a time may use it: namespaces don't separate the cgroup of a node's pods.
    exclusive: bool = False
    # One suite at a time may use it for each so many cores.
    cores: int = 1

    @property
    def is_present(self) -> bool:
        if self.name == "root":
            return os.geteuid() == 0
        if self.commit:
            return OLDER_BINARY in os.environ or call('git cat-file -e "$1" 2>/dev/null', self.commit)
        return all(any(map(os.path.exists, places.split("|"))) for places in self.files)

    @property
    def remedy(self) -> str:
        if self.name == "root":
            return "run them as root"
        if self.fetch:
            return f"'Scripts/prepare/fetch-peers {self.fetch}' provides {', '.join(self.files).replace('|', ' or ')}"
        return self.advice or f"install it; on Debian: apt-get install {' '.join(self.debian)}"


TOOLS: dict[str, Tool] = {name: Tool(name, **entry) for name, entry in json.loads(Path("Tests/tools.json").read_text()).items()}


def resolve(names: Iterable[str]) -> set[Tool]:
    """These tools, and all that they include."""
    found: set[Tool] = set()
    for name in names:
        if name not in TOOLS:
            raise SystemExit(f"Tests/tools.json has no tool '{name}'")
        found |= {TOOLS[name]} | resolve(TOOLS[name].includes)
    return found


def call(script: str, *arguments: str) -> bool:
    """Runs shell code with the functions of lib.sh."""
    return subprocess.run(["bash", "-c", f". Scripts/lib.sh; {script}", "test", *arguments], check=False).returncode == 0


def provide(tools: set[Tool]) -> None:
    """Installs and fetches what it can. A failure only leaves a tool missing."""
    packages = sorted({package for tool in tools for package in tool.debian})
    if packages and call("can_install") and not call('need "$@"', *packages):
        # A single package that this distribution lacks fails the whole installation.
        for package in packages:
            call('need "$1"', package)
    parts = sorted({tool.fetch for tool in tools if tool.fetch})
    for fetching in [subprocess.Popen(["Scripts/prepare/fetch-peers", part]) for part in parts]:
        fetching.wait()
