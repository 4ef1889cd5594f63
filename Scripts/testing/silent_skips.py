"""Finds code that lets a test pass without running and without a report. `TestRunnerTests` requires that there is none.

Like the catalog, this module relies on the indentation of `swift format`.
"""

import re
from collections.abc import Iterator
from pathlib import Path

TEST_BODY = re.compile(r"(?m)^( *)@Test\b(?s:.*?)\bfunc (?s:.*?)\{\n((?:\1 .*\n|\n)*)")
# A `guard` or an `if` with the lines that are indented further, or that continue it with `else` or a brace.
# The lookahead also finds a branch within another branch.
BRANCH = re.compile(r"(?m)^(?=(?P<indent> +)(?P<code>(?:guard|if)\b.*\n(?:(?P=indent)(?: |else\b|[{}]).*\n)*))")
BARE_RETURN = re.compile(r"(?m)\breturn *(?:\}|$)")
ASKS_THE_MACHINE = re.compile(r'\bPeers\.(?!repository|built)|Cgroups\.detect|(?:fileE|Disk\.e)xists\((?:atPath: )?"/(?:sys|dev|usr)/')
REPORTS = re.compile(r"Issue\.record|reportSkip|\bthrow\b")
CHECKS = re.compile(REPORTS.pattern + "|#expect")
# A comment with these words above a branch says why the test has checked all that there is to check.
EXCUSE = "// Nothing is skipped:"
STOCK_RUNNER = re.compile(r"unittest\.(?:TextTestRunner\(|main\((?!.*skips\.Runner))")


def in_swift(text: str) -> Iterator[int]:
    """The offsets of branches that end a test early, or that depend on what the machine has, and report nothing."""
    for test in TEST_BODY.finditer(text):
        for branch in BRANCH.finditer(test[2]):
            if branch["indent"] == test[1] + "  " and BARE_RETURN.search(branch["code"]) and not CHECKS.search(branch["code"]):
                yield test.start(2) + branch.start()
    for branch in BRANCH.finditer(text):
        if ASKS_THE_MACHINE.search(branch["code"].partition("{")[0]) and not REPORTS.search(branch["code"]):
            yield branch.start()


def in_python(text: str) -> Iterator[int]:
    """The offsets of runners whose skips `Scripts/test` wouldn't see."""
    return (match.start() for match in STOCK_RUNNER.finditer(text))


def find(folder: Path) -> list[str]:
    """The file and line of each finding."""
    places = set()
    for pattern, search in ("*.swift", in_swift), ("*.py", in_python):
        for file in folder.rglob(pattern):
            text = file.read_text(encoding="utf-8")
            for offset in search(text):
                above = text[:offset].split("\n")[:-1]
                if not (above and EXCUSE in above[-1]):
                    places.add((file, len(above) + 1))
    return [f"{file}:{line}" for file, line in sorted(places)]
