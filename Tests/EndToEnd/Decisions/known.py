"""The deliberate differences. Each quotes its row in the manual, and matches only the facts that the row explains."""

from testkit.paths import ROOT

MANUAL = ROOT / "Docs/Reference/KubernetesCompatibility.md"
# Maps words of a row to a test of a `Difference`.
KNOWN = {}


def row_for(difference):
    return next((row for row, matches in KNOWN.items() if matches(difference)), None)


def missing_rows():
    rows = [line for line in MANUAL.read_text().splitlines() if line.startswith("|")]
    return [words for words in KNOWN if not any(words in row for row in rows)]
