"""Prints and saves the figures of several rounds."""

import json
import pathlib
import statistics
from typing import Any

# Maps a column's title to its rounds. A round maps a row's title to its figure.
Columns = dict[str, list[dict[str, float]]]


def number(value: float) -> str:
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"


def cell(values: list[float]) -> str:
    """The median and the range."""
    if not values:
        return "-"
    return number(statistics.median(values)) + (f" ({number(min(values))} to {number(max(values))})" if len(values) > 1 else "")


def print_table(heading: str, columns: Columns) -> None:
    print(f"| {heading} |", " | ".join(columns), "|\n" + "|---" * (len(columns) + 1) + "|")
    for row in next(iter(columns.values()))[0]:
        print(f"| {row} |", " | ".join(cell([each[row] for each in rounds if row in each]) for rounds in columns.values()), "|")


def save(file: pathlib.Path | None, facts: dict[str, Any], columns: Columns) -> None:
    if file:
        file.write_text(json.dumps({"facts": facts, "rounds": columns}, indent=1) + "\n")
