"""The machines' logs, which go with the run unless they are shown or saved."""

import shutil
from pathlib import Path

from harness import scratch


def _files(disk: Path) -> list[Path]:
    return sorted([*disk.glob("*.log"), *disk.glob("*/logs/*.log")])


def last_lines(disks: list[Path], count: int = 6) -> str:
    return "\n".join(
        f"{file.relative_to(scratch())}: {line[:300]}"
        for disk in disks for file in _files(disk)
        for line in file.read_text(errors="replace").splitlines()[-count:]
    )


def save(directory: Path) -> None:
    for disk in scratch().glob("[0-9]*-*"):
        for file in _files(disk):
            (directory / disk.name).mkdir(parents=True, exist_ok=True)
            shutil.copy(file, directory / disk.name)
