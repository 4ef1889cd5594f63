"""Installs and builds what the chosen tests need, and runs them.

By default it runs the unit tests, and the integration tests that need nothing beyond what Scripts/run installs.
"""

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

# A cluster's first node takes its machine's ports and routes.
ISOLATED = ["unshare", "--net", "--mount", "sh", "-c", 'ip link set lo up && exec "$@"', "isolated"]
DURATIONS = Path(".build/test-durations.json")
# The unit tests of these modules only compute, and read no clock. So they can use the time in which integration tests wait.
COMPUTING_MODULES = {"ClusterPlanTests", "EtcdStorageTests", "EtcdWireTests", "FuzzTests", "MVCCTests", "PersistenceTests",
                     "RaftTests", "SimulationTests"}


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
    add("--all", action="store_true", help="also install peers, test machines and the browser, and run their tests")
    add("--unit", action="store_true", help="run the unit tests")
    add("--integration", action="store_true", help="run all integration tests")
    add("--long", action="store_true", help="run the long tests, which take hours")
    add("--sample", action="store_true", help="run CI's share of the long tests")
    add("--debug", dest="configuration", action="store_const", const="debug",
        help="use the debug build (default for a --filter whose tests start no martlet); MARTLET_BINARY names any other program")
    add("--release", dest="configuration", action="store_const", const="release", help="use the release build (the default otherwise)")
    add("--num-workers", type=int, metavar="N", help="suites at a time (default: the cores, or twice as many while they have spare time)")
    add("--no-parallel", dest="num_workers", action="store_const", const=1, help="run one suite at a time")
    add("--skip-build", action="store_true", help="use what was built last")
    options, others = parser.parse_known_args()
    if options.num_workers is not None and options.num_workers < 1:
        parser.error("--num-workers must be at least 1")
    has_kind = options.unit or options.integration or options.long or options.sample
    options.is_basic = not (has_kind or options.all or options.filter)
    if options.all or not has_kind:
        options.unit = options.integration = True
    return options, others


def tools_of(tests: list[Test]) -> set[Tool]:
    return tools.resolve({name for test in tests for name in test.tools})


def choose(known: list[Test], options: argparse.Namespace) -> list[Test]:
    """The unit and integration tests that the options ask for, before filters apply."""
    chosen = [test for test in known if (options.integration if test.is_integration else options.unit)]
    if not options.filter:
        # A test that needs the build of another commit belongs to the long tests, which select it by name.
        chosen = [test for test in chosen if not any(tool.commit for tool in tools_of([test]))]
    if options.is_basic:
        basic = [test for test in chosen if not any(tool.is_extra for tool in tools_of([test]))]
        say(f"'Scripts/test --all' adds {len(chosen) - len(basic)} tests with peers, test machines and a browser, and installs those")
        return basic
    return chosen


def prepare(tests: list[Test], is_basic: bool) -> tuple[list[Test], list[str]]:
    """Gets the tests' tools. Returns the tests that can run, and why the others can't."""
    root = tools.TOOLS["root"]
    permitted = [test for test in tests if root.is_present or root not in tools_of([test])]
    tools.provide({tool for tool in tools_of(permitted) if tool.from_run or not is_basic})
    missing = {tool for tool in tools_of(permitted) | {root} if not tool.is_present}
    counts = collections.Counter(tool for test in tests for tool in tools_of([test]) & missing)
    reasons = [f"without {tool.name}, {count} of the tests: {tool.remedy}" for tool, count in counts.most_common()]
    return [test for test in permitted if not tools_of([test]) & missing], reasons


def build(modules: set[str], needed: set[Tool], options: argparse.Namespace) -> list[str]:
    """Builds test modules and the tools' programs, sets the variables that name those, and returns the tests' command."""
    def call(script: str, *arguments: str) -> None:
        if not (options.skip_build or tools.call(script + ' "$@"', *arguments)):
            sys.exit(1)

    programs = {name for tool in needed for name in tool.programs}
    products = {product for tool in needed for product in tool.products}
    # A few modules alone build much faster for debugging, both at first and after an edit.
    configuration = options.configuration or ("debug" if options.filter and not programs | products else "release")
    targets = modules | (set() if os.environ.get("MARTLET_BINARY") else programs)
    if configuration == "release":
        targets |= products
    elif products:
        call("build_release", *sorted(products))
    # Only a run of everything also compiles the programs that no test starts.
    is_whole = options.unit and options.integration and not (options.filter or options.is_basic)
    if targets:
        call("build_release_tests" if configuration == "release" else "build_tests", *([] if is_whole else sorted(targets)))
    for tool in needed:
        if tool.commit and tools.OLDER_BINARY not in os.environ:
            older = os.environ[tools.OLDER_BINARY] = os.path.abspath(f".cache/releases/{tool.commit}/martlet-store")
            call("Scripts/prepare/build-older-store", tool.commit, older)
    if binary := os.environ.get("MARTLET_BINARY") or (programs and f".build/{configuration}/martlet"):
        if not os.access(binary, os.X_OK):
            sys.exit(f"Scripts/test: the program under test is missing: {binary}")
        os.environ["MARTLET_BINARY"] = os.path.realpath(binary)
    return [f".build/{configuration}/martletPackageTests.xctest", "--testing-library", "swift-testing"]


def check_catalog(program: list[str], known: list[Test], modules: set[str]) -> None:
    """A test that the catalog overlooks would never run."""
    if not os.path.exists(program[0]):
        sys.exit("Scripts/test: the tests are not built; leave out --skip-build")
    text = subprocess.check_output([*program, "--list-tests"], encoding="utf-8")
    listed = {re.sub(r"/[^/]+\.swift:[\d:]+$", "", line) for line in text.splitlines()}
    difference = (listed - {test.name for test in known}) | ({test.name for test in known if test.module in modules} - listed)
    if difference:
        sys.exit("Scripts/test: the source and the test program differ in these tests:\n" + "\n".join(sorted(difference)))


def swift_jobs(tests: list[Test], command: list[str]) -> list[Job]:
    """A job for each module's unit tests and for each integration suite."""
    groups: dict[str, list[Test]] = {}
    for test in tests:
        groups.setdefault(test.suite if test.is_integration else test.module, []).append(test)
    jobs = []
    for name, group in groups.items():
        choice = f"^{re.escape(name)}(?:{'|'.join(re.escape(test.name[len(name):]) for test in group)})/"
        jobs.append(Job(name, [*command, "--no-parallel", "--filter", choice], tools_of(group), len(group)))
    return jobs


def in_order(jobs: list[Job], durations: dict[str, float]) -> list[Job]:
    """Suites that take turns at a tool decide when the run ends, so they come first. Then the longest come first."""
    # Before a first run, the number of tools is the best guess.
    return sorted(jobs, key=lambda job: (not any(tool.exclusive or tool.cores > 1 for tool in job.tools),
                                         -durations.get(job.name, float("inf")), -len(job.tools), -job.count))


def script_jobs(scripts: list[Test], is_background: bool) -> list[Job]:
    return [Job(script.name, [script.name], tools_of([script]), is_background=is_background) for script in scripts]


def run(pool: Pool, program: list[str], tests: list[Test], scripts: list[Job], alone: list[Test], workers: int | None) -> None:
    try:
        durations: dict[str, float] = json.loads(DURATIONS.read_text())
    except (OSError, ValueError):
        durations = {}
    width = workers or len(os.sched_getaffinity(0))
    extra = 0 if workers else 2 * width
    unit = swift_jobs([test for test in tests if not test.is_integration], program)
    integration = [test for test in tests if test.is_integration]
    for job in unit:
        job.is_background = bool(integration) and not workers and job.name in COMPUTING_MODULES
    # A script makes the namespaces that it needs, so it may run beside any suite.
    parallel = unit + scripts
    if not integration or tools.call('"$@" true 2>/dev/null', *ISOLATED):
        pool.run(in_order(parallel + swift_jobs(integration, ISOLATED + program), durations), width, extra)
    else:
        say("integration suites run one at a time: namespaces of their own need root and iproute2")
        pool.run(in_order(parallel, durations), width, extra)
        pool.run(in_order(swift_jobs(integration, program), durations), 1)
    pool.drain()
    pool.run(script_jobs(alone, False), 1)
    DURATIONS.write_text(json.dumps(durations | {job.name: job.seconds for job in pool.ended if not job.failure}))


def main() -> None:
    options, others = parse_arguments()
    known = catalog.swift_tests()
    chosen = choose(known, options)
    sample = catalog.scripts("Tests/Long/Sample") if options.sample else []
    long = catalog.scripts("Tests/Long") if options.long else []
    chosen = [test for test in chosen + sample + long
              if (not options.filter or test.matches(options.filter)) and not test.matches(options.skip)]
    if not chosen:
        sys.exit("Scripts/test: no test matches; 'swift test list' prints the names")
    chosen, reasons = prepare(chosen, options.is_basic)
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
    foreground = [test for test in chosen if test in sample and "foreground" in test.tools]
    background = [test for test in chosen if test in sample and test not in alone + foreground]
    early = [test for test in background if not any(tool.programs or tool.products for tool in tools_of([test]))]
    modules = {test.module for test in tests}
    for number in signal.SIGINT, signal.SIGTERM, signal.SIGHUP:
        signal.signal(number, lambda number, _: sys.exit(128 + number))
    # A run that is cut off, as at CI's time limit, never reaches its summary.
    pool = Pool(on_failure=report.show_failure)
    try:
        pool.run(script_jobs(early, True), len(early))
        program = build(modules, tools_of(chosen), options)
        if tests:
            check_catalog(program, known, modules)
        scripts = script_jobs([test for test in background if test not in early], True) + script_jobs(foreground, False)
        run(pool, program, tests, scripts, alone, options.num_workers)
    finally:
        pool.stop()
    if any(tool.programs for tool in tools_of(chosen)):
        say(f"the program under test was {os.environ['MARTLET_BINARY']}")
    sys.exit(not report.summarize(pool.ended, reasons))


if __name__ == "__main__":
    main()
