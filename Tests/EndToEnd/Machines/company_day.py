"""A company's day on three made machines, under load from outside. Needs root.

Installs Martlet, joins the machines and deploys an application. Then: rolling update, upgrade, kill -9 of the parts,
loss and return of each machine, drain, backup, and restore on fresh machines. Prints a row for each step, and exits
with 1 where a mark is missed. Docs/Internals/Testing.md explains the marks.
"""

import argparse
import sys
from pathlib import Path

import cases
import harness
import logs
from bad_day import BadDay
from cluster import Build
from day import Day
from testkit.paths import DEFAULT_PROGRAM_HELP, default_program


def existing_file(text: str) -> Path:
    if not Path(text).is_file():
        raise argparse.ArgumentTypeError(f"there is no file {text}")
    return Path(text).resolve()


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="Scripts/company-day", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--short", action="store_true", help="CI's form: fewer steps or cases, shorter time-outs")
    parser.add_argument(
        "--bad-day", action="store_true", help="other steps: undo an upgrade and a deletion, and restore in place"
    )
    parser.add_argument(
        "--cases", nargs="*", metavar="WORD",
        help="instead of the day, run the test cases: all, or those with one of these words in their names",
    )
    source = parser.add_mutually_exclusive_group()
    source.add_argument("--binary", type=existing_file, help=f"the program to install ({DEFAULT_PROGRAM_HELP})")
    source.add_argument("--deb", type=existing_file, metavar="FILE", help="a Debian package to install instead")
    parser.add_argument(
        "--newer-binary", type=existing_file, metavar="BINARY", help="what to upgrade to (default: a copy of the same)"
    )
    parser.add_argument("--logs", type=Path, metavar="DIRECTORY", help="where to keep the machines' logs")
    arguments = parser.parse_args()
    arguments.first = arguments.deb or arguments.binary or default_program()
    if not arguments.first.is_file():
        parser.error("there is no program to test: run `swift build --product martlet`, or give --binary")
    return arguments


def run_day(arguments: argparse.Namespace) -> bool:
    with harness.Site() as site:
        builds = Build(arguments.first), Build(arguments.newer_binary or arguments.first)
        day = (BadDay if arguments.bad_day else Day)(site, *builds, arguments.short)
        try:
            day.run()
        except harness.Failure:
            print("\nThe day can't go on.")
            if all(step.is_met for step in day.steps):
                raise
        finally:
            day.load.remove()
        missed = [step.name for step in day.steps if not step.is_met]
        if missed and not arguments.logs:
            print("\n" + logs.last_lines([machine.disk for machine in site.machines]))
    requests = sum(step.tally.requests for step in day.steps)
    verdict = f"Missed: {'; '.join(missed)}." if missed else "All marks are met."
    print(f"\n{requests} requests in {day.steps[-1].ended - day.steps[0].began:.0f} s. {verdict}")
    return not missed


def main() -> None:
    arguments = parse_arguments()
    harness.go_outside()
    try:
        if arguments.cases is None:
            passed = run_day(arguments)
        else:
            passed = cases.run(Build(arguments.first), arguments.cases, only_quick=arguments.short)
    finally:
        if arguments.logs:
            logs.save(arguments.logs)
    sys.exit(0 if passed else 1)


if __name__ == "__main__":
    main()
