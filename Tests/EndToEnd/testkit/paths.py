"""The repository's folders, and the program under test."""

import os
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
# Other projects' programs, which Scripts/prepare/fetch-peers downloads.
PEERS = ROOT / ".cache/peers"
# For help texts.
DEFAULT_PROGRAM_HELP = "default: $MARTLET_BINARY, else the newer of the release and the debug build"


def default_program(name: str = "martlet") -> Path:
    """Returns the absolute path of the `martlet` under test, or of another program in its folder. The file may not exist."""
    builds = [ROOT / ".build" / configuration / "martlet" for configuration in ("release", "debug")]
    newer = max(builds, key=lambda path: path.stat().st_mtime if path.exists() else 0)
    martlet = Path(os.environ.get("MARTLET_BINARY") or newer).absolute()
    return martlet if name == "martlet" else martlet.with_name(name)
