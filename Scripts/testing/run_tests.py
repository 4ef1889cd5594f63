"""Installs and builds what the chosen tests need, and runs them. By default: all unit and integration tests."""

from __future__ import annotations

import argparse
import collections
import json
import os
import re
import signal
import subprocess
import sys
from pathlib import Path

import catalog
import report
import tools
from catalog import Test
from jobs import Job, Pool
from report import say
from tools import Tool

PROGRAM = [".build/debug/martletPackageTests.xctest", "--testing-library", "swift-testing"]
# A cluster's first node takes its machine's ports and routes.
ISOLATED = ["unshare", "--net", "--mount", "sh", "-c", 'ip link set lo up && exec "$@"', "isolated"]
DURATIONS = Path(".build/test-durations.json")


def pattern(text: str) -> re.Pattern[str]:
    try:
        return re.compile(text)
    except re.error as error:
        raise argparse.ArgumentTypeError(f"'{text}' is no regular expression: {error}") from error


def parse_arguments() -> tuple[argparse.Namespace, list[str]]:
    parser = argparse.ArgumentParser(prog="Scripts/test", description=__doc__, allow_abbrev=False,
                                     epilog="With any other argument, 'swift test' runs the tests and gets that argument.")
    add = parser.add_argument
    add("--filter", action="append", type=pattern, default=[], metavar="REGEX", help="run the tests that match, such as RaftTests")
    add("--skip", action="append", type=pattern, default=[], metavar="REGEX", help="leave out the tests that match")
    add("--unit", action="store_true", help="run the unit tests")
    add("--integration", action="store_true", help="run the integration tests")
    add("--long", action="store_true", help="run the long tests, which take hours")
    add("--sample", action="store_true", help="run CI's share of the long tests")
    add("--debug", action="store_true", help="test the debug martlet instead of the release build; MARTLET_BINARY names any other")
    add("--num-workers", type=int, default=len(os.sched_getaffinity(0)), metavar="N", help="suites at a time (default: the cores)")
    add("--no-parallel", dest="num_workers", action="store_const", const=1, help="run one suite at a time")
    add("--skip-build", action="store_true", help="use what was built last")
    options, others = parser.parse_known_args()
    if options.num_workers < 1:
        parser.error("--num-workers must be at least 1")
    if not (options.unit or options.integration or options.long or options.sample):
        options.unit = options.integration = True
    return options, others


def tools_of(tests: list[Test]) -> set[Tool]:
    return tools.resolve({name for test in tests for name in test.tools})


def prepare(tests: list[Test]) -> tuple[list[Test], list[str]]:
    """Gets the tests' tools. Returns the tests that can run, and why the others can't."""
    root = tools.TOOLS["root"]
    permitted = [test for test in tests if root.is_present or root not in tools_of([test])]
    tools.provide(tools_of(permitted))
    missing = {tool for tool in tools_of(permitted) | {root} if not tool.is_present}
    counts = collections.Counter(tool for test in tests for tool in tools_of([test]) & missing)
    reasons = [f"without {tool.name}, {count} of the tests: {tool.remedy}" for tool, count in counts.most_common()]
    return [test for test in permitted if not tools_of([test]) & missing], reasons


def build(modules: set[str], needed: set[Tool], options: argparse.Namespace) -> None:
    """Builds test modules and the tools' programs, and sets the variables by which tests find those programs."""
    targets = modules | {target for tool in needed for target in tool.targets}
    programs = [] if os.environ.get("MARTLET_BINARY") else sorted({name for tool in needed for name in tool.programs})
    products = {product for tool in needed for product in tool.products}
    (targets if options.debug else products).update(programs)
    # The release build comes first: CI's debug builds reuse some of its libraries.
    if products and not (options.skip_build or tools.call('build_release "$@"', *sorted(products))):
        sys.exit(1)
    if programs and not options.debug:
        os.environ["MARTLET_BINARY"] = ".build/release/martlet"
    for tool in needed:
        if tool.commit and tools.OLDER_BINARY not in os.environ:
            older = os.environ[tools.OLDER_BINARY] = os.path.abspath(f".cache/releases/{tool.commit}/martlet-store")
            if not (options.skip_build or tools.call('Scripts/prepare/build-older-store "$@"', tool.commit, older)):
                sys.exit(1)
    if binary := os.environ.get("MARTLET_BINARY"):
        if not os.access(binary, os.X_OK):
            sys.exit(f"Scripts/test: the program under test is missing: {binary}")
        os.environ["MARTLET_BINARY"] = os.path.realpath(binary)
    is_whole = options.unit and options.integration and not options.filter
    if targets and not (options.skip_build or tools.call('build_tests "$@"', *([] if is_whole else sorted(targets)))):
        sys.exit(1)


def check_catalog(known: list[Test], modules: set[str]) -> None:
    """A test that the catalog overlooks would never run."""
    if not os.path.exists(PROGRAM[0]):
        sys.exit("Scripts/test: the tests are not built; leave out --skip-build")
    text = subprocess.check_output([*PROGRAM, "--list-tests"], encoding="utf-8")
    listed = {re.sub(r"/[^/]+\.swift:[\d:]+$", "", line) for line in text.splitlines()}
    difference = (listed - {test.name for test in known}) | ({test.name for test in known if test.module in modules} - listed)
    if difference:
        sys.exit("Scripts/test: the source and the test program differ in these tests:\n" + "\n".join(sorted(difference)))


def swift_jobs(tests: list[Test], launcher: list[str], durations: dict[str, float]) -> list[Job]:
    """A job for each module's unit tests and for each integration suite, longest first."""
    groups: dict[str, list[Test]] = {}
    for test in tests:
        groups.setdefault(test.suite if test.is_integration else test.module, []).append(test)
    jobs = []
    for name, group in groups.items():
        choice = f"^{re.escape(name)}(?:{'|'.join(re.escape(test.name[len(name):]) for test in group)})/"
        jobs.append(Job(name, [*launcher, *PROGRAM, "--no-parallel", "--filter", choice], tools_of(group), len(group)))
    # Before a first run, the number of tools is the best guess.
    return sorted(jobs, key=lambda job: (-durations.get(job.name, float("inf")), -len(job.tools), -job.count))


def script_jobs(scripts: list[Test], is_background: bool) -> list[Job]:
    return [Job(script.name, [script.name], tools_of([script]), is_background=is_background) for script in scripts]


def run(pool: Pool, tests: list[Test], background: list[Test], alone: list[Test], width: int) -> None:
    try:
        durations: dict[str, float] = json.loads(DURATIONS.read_text())
    except (OSError, ValueError):
        durations = {}
    pool.run(swift_jobs([test for test in tests if not test.is_integration], [], durations), width)
    integration = [test for test in tests if test.is_integration]
    launcher = ISOLATED
    if integration and not tools.call('"$@" true 2>/dev/null', *ISOLATED):
        say("suites run one at a time: namespaces of their own need root and iproute2")
        launcher, width = [], 1
    pool.run(script_jobs(background, True) + swift_jobs(integration, launcher, durations), width)
    pool.drain()
    pool.run(script_jobs(alone, False), 1)
    DURATIONS.write_text(json.dumps(durations | {job.name: job.seconds for job in pool.ended if not job.failure}))


def main() -> None:
    options, others = parse_arguments()
    known = catalog.swift_tests()
    chosen = [test for test in known if (options.integration if test.is_integration else options.unit)]
    sample = catalog.scripts("Tests/Long/Sample") if options.sample else []
    long = catalog.scripts("Tests/Long") if options.long else []
    chosen = [test for test in chosen + sample + long
              if (not options.filter or test.matches(options.filter)) and not test.matches(options.skip)]
    if not chosen:
        sys.exit("Scripts/test: no test matches; 'swift test list' prints the names")
    chosen, reasons = prepare(chosen)
    if not report.left_out(reasons) or not chosen:
        sys.exit(1)
    # Test clusters leave the machine's /var/lib/kubelet alone.
    os.environ.update(MARTLET_ROOT_DIR="private", NO_COLOR="1")
    if others:
        others += [f"--{flag}={choice.pattern}" for flag in ("filter", "skip") for choice in getattr(options, flag)]
        if options.integration and not options.filter:
            others.append("--filter=.")
        others += ["--no-parallel"] * (options.num_workers == 1) + ["--skip-build"] * options.skip_build
        sys.exit(not tools.call('precompile_headers; exec swift test "$@"', *others))

    tests = [test for test in chosen if test not in sample + long]
    alone = [test for test in chosen if test in long or "quiet" in test.tools]
    background = [test for test in chosen if test in sample and test not in alone]
    early = [test for test in background if not any(tool.targets or tool.programs or tool.products for tool in tools_of([test]))]
    modules = {test.module for test in tests}
    for number in signal.SIGINT, signal.SIGTERM, signal.SIGHUP:
        signal.signal(number, lambda number, _: sys.exit(128 + number))
    pool = Pool()
    try:
        pool.run(script_jobs(early, True), 1)
        build(modules, tools_of(chosen), options)
        if tests:
            check_catalog(known, modules)
        run(pool, tests, [test for test in background if test not in early], alone, options.num_workers)
    finally:
        pool.stop()
    if any(tool.programs for tool in tools_of(chosen)):
        say(f"the program under test was {os.environ.get('MARTLET_BINARY') or '.build/debug/martlet'}")
    sys.exit(not report.summarize(pool.ended, reasons))


if __name__ == "__main__":
    main()
