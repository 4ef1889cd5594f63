"""The repository's folders, and the program under test."""

import os
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
# Other projects' programs, which Scripts/prepare/fetch-peers downloads.
PEERS = ROOT / ".cache/peers"
# For help texts.
DEFAULT_PROGRAM_HELP = "default: $MARTLET_BINARY, else the release build, else the debug build"


def default_program(name: str = "martlet") -> Path:
    """Returns the absolute path of the `martlet` under test, or of another program in its folder. The file may not exist."""
    release, debug = ROOT / ".build/release/martlet", ROOT / ".build/debug/martlet"
    martlet = Path(os.environ.get("MARTLET_BINARY") or (release if release.exists() else debug)).absolute()
    return martlet if name == "martlet" else martlet.with_name(name)
