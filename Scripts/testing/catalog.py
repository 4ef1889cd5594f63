"""Finds the tests and their tools in the source, so that both are known before anything is built.

The reader relies on the indentation of `swift format`. After the build, its list is compared with the test program's.
"""

from __future__ import annotations

import dataclasses
import re
from pathlib import Path

TOKEN = re.compile(
    r'"""(?s:.*?)"""|//.*|"(?:\\.|[^"\\\n])*"|\.needs\((?P<tools>[^)]*)\)|(?P<test>@Test\b)'
    r"|\b(?:struct|class|enum|actor|extension) (?P<type>[A-Z][\w.]*)|\bfunc (?P<function>\w+|`[^`]+`)\(|\n(?P<end> *)\}")


@dataclasses.dataclass
class Test:
    # As `swift test list` prints them: `RaftTests.TranscriptTests` and `transcript(file:)`. A long test has only a path.
    suite: str
    function: str
    file: Path
    tools: set[str]

    @property
    def name(self) -> str:
        return f"{self.suite}/{self.function}"

    @property
    def module(self) -> str:
        return self.suite.split(".")[0]

    @property
    def is_integration(self) -> bool:
        return "Integration" in self.file.parts

    def matches(self, patterns: list[re.Pattern[str]]) -> bool:
        return any(pattern.search(text) for pattern in patterns for text in (self.suite, f"{self.name}/{self.file.name}"))


def labels(parameters: str) -> str:
    """The labels of a parameter list, given the text after its opening parenthesis."""
    depth, outermost = 0, ""
    for character in parameters:
        depth += (character in "([") - (character in ")]")
        if depth < 0:
            break
        if depth == 0:
            outermost += character
    return "".join(label + ":" for label in re.findall(r"(\w+)(?: \w+)?:", outermost))


def read_module(folder: Path) -> list[Test]:
    tests: list[Test] = []
    suite_tools: dict[str, set[str]] = {}
    for file in sorted(folder.rglob("*.swift")):
        text = file.read_text(encoding="utf-8")
        scopes: list[tuple[int, str]] = []
        tools: set[str] = set()
        is_test = False
        for token in TOKEN.finditer(text):
            tools.update(re.findall(r'"([^"]+)"', token["tools"] or ""))
            is_test |= bool(token["test"])
            if token["end"] is not None:
                scopes = [scope for scope in scopes if scope[0] < len(token["end"])]
            if not (token["type"] or token["function"]):
                continue
            line = text[text.rfind("\n", 0, token.start()) + 1:token.end()]
            indent = len(line) - len(line.lstrip())
            scopes = [scope for scope in scopes if scope[0] < indent]
            if token["type"]:
                scopes.append((indent, token["type"].replace(".", "/")))
            suite = f"{folder.name}." + "/".join(name for _, name in scopes)
            if token["type"]:
                suite_tools.setdefault(suite, set()).update(tools)
            elif is_test:
                function = re.sub(r"^`(\w+)`$", r"\1", token["function"])
                tests.append(Test(suite, f"{function}({labels(text[token.end():])})", file, tools))
            tools, is_test = set(), False
    for test in tests:
        test.tools.update(*(tools for suite, tools in suite_tools.items() if test.name.startswith(suite + "/")))
        if test.is_integration != bool(test.tools):
            raise SystemExit(f"{test.file}: {test.name}: tests in a folder named Integration, and no others, declare .needs(...)")
    return tests


def swift_tests() -> list[Test]:
    return [test for folder in sorted(Path("Tests").rglob("*Tests")) for test in read_module(folder)]


def scripts(folder: str) -> list[Test]:
    """Long tests are scripts, with their tools in a line `# needs: root valgrind`."""
    return [Test(folder, file.name, file, set(" ".join(re.findall(r"(?m)^# needs: (.*)", file.read_text())).split()))
            for file in sorted(Path(folder).iterdir()) if file.is_file()]
