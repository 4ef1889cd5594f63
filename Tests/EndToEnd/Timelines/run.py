"""Runs the same pods and Services on Martlet's node and on kubelet with kube-proxy, and compares their timelines. Needs root."""

import argparse
import importlib
import sys
from pathlib import Path

import harness
import logs
import side
from cluster import Build
from comparison import describe, differences
from known_differences import expected_of_martlet
from nodes import KINDS, KUBERNETES
from scenario import CASES, Case
from testkit.paths import DEFAULT_PROGRAM_HELP, default_program
from timeline import Timeline


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="Tests/Long/node-timelines", description=__doc__)
    parser.add_argument("words", nargs="*", metavar="WORD", help="run the cases with one of these in FILE.NAME")
    parser.add_argument("--binary", type=Path, default=default_program(), help=DEFAULT_PROGRAM_HELP)
    parser.add_argument("--kind", choices=KINDS, default="embedded", help="the node under test; kubelet tests the tolerances")
    parser.add_argument("--records", type=Path, metavar="DIRECTORY", help="keep timelines and logs there, and reuse kubelet's timelines")
    parser.add_argument("--only", choices=("reference", "compare"), help="only record kubelet's side, or only compare the records")
    parser.add_argument("--retries", type=int, default=1, help="how often a case that differs runs again, on both sides (default: 1)")
    parser.add_argument("--verbose", action="store_true", help="also print the tracks that agree")
    arguments = parser.parse_args()
    if arguments.only and not arguments.records:
        parser.error("--only needs --records")
    for program in (arguments.binary, KUBERNETES / "kubelet"):
        if arguments.only != "compare" and not program.is_file():
            parser.error(f"there is no program {program}")
    return arguments


def choose(words: list[str]) -> list[Case]:
    for file in sorted(Path(__file__).with_name("timeline_cases").glob("*.py")):
        importlib.import_module(f"timeline_cases.{file.stem}")
    return [case for case in CASES if not words or any(word in f"{case.act.__module__}.{case.name}" for word in words)]


def load(folder: Path, case: Case) -> Timeline:
    path = folder / f"{case.name}.json"
    if path.exists() and (timeline := Timeline.load(path)).fingerprint == case.fingerprint:
        return timeline
    return Timeline(case.fingerprint, 0, {}, {}, f"{path} is missing or outdated")


def record(kind: str, build: Build, cases: list[Case], folder: Path) -> None:
    print(f"recording {len(cases)} cases on {kind}")
    try:
        for name, timeline in side.record(kind, build, cases).items():
            timeline.save(folder / f"{name}.json")
    finally:
        logs.save(folder.with_name("logs"))


def compare(cases: list[Case], records: Path, kind: str, is_verbose: bool) -> list[Case]:
    """Prints the differences, and returns the cases that have an unexplained one."""
    failed = []
    for case in cases:
        expected, actual = load(records / "reference", case), load(records / kind, case)
        if kind != "kubelet":
            expected = expected_of_martlet(case.name, expected)
        found = differences(expected, actual, case.slack)
        print("DIFFERS" if found else "ok     ", case.name)
        if found:
            failed.append(case)
        if is_verbose:
            found = {name: (describe(entries), describe(actual.tracks.get(name, []))) for name, entries in expected.tracks.items()} | found
        for name, (left, right) in found.items():
            print(f"    {name}\n        {'reference':10} {left}\n        {kind:10} {right}")
    print(f"{len(failed)} of {len(cases)} cases differ")
    return failed


def main() -> None:
    arguments = parse_arguments()
    if not (cases := choose(arguments.words)):
        sys.exit("no case matches")
    if arguments.only == "compare":
        sys.exit(bool(compare(cases, arguments.records, arguments.kind, arguments.verbose)))
    harness.go_outside()
    build, records = Build(arguments.binary), arguments.records or harness.scratch() / "records"
    reference = records / "reference"
    for attempt in range(1 + arguments.retries):
        if needed := [case for case in cases if attempt or load(reference, case).error]:
            record("kubelet", build, needed, reference)
        if arguments.only == "reference":
            sys.exit("\n".join(f"{case.name}: {error}" for case in cases if (error := load(reference, case).error)) or 0)
        record(arguments.kind, build, cases, records / arguments.kind)
        if not (cases := compare(cases, records, arguments.kind, arguments.verbose)):
            return
    sys.exit(1)


if __name__ == "__main__":
    main()
