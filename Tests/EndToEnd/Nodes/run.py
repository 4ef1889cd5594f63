"""Runs the same pods and plug-ins on Martlet's node with either runtime, and on Kubernetes' kubelet. Needs root."""

import argparse
import importlib
import sys
import time
import unittest
from pathlib import Path

import harness
import logs
from cluster import Build
from node_case import NodeCase
from nodes import KINDS, KUBERNETES, Lab
from testkit import skips
from testkit.paths import DEFAULT_PROGRAM_HELP, default_program


class TimedResult(unittest.TextTestResult):
    """Prints a failure at once, as a run takes minutes."""

    def startTest(self, test: unittest.TestCase) -> None:
        super().startTest(test)
        self._began = time.monotonic()

    def stopTest(self, test: unittest.TestCase) -> None:
        super().stopTest(test)
        traces = [f"{failed}\n{trace}" for failed, trace in self.errors + self.failures if getattr(failed, "test_case", failed) is test]
        print(f"    {time.monotonic() - self._began:.1f} s", *traces, sep="\n")

    def printErrors(self) -> None:
        self.printErrorList("ERROR", [error for error in self.errors if not isinstance(error[0], unittest.TestCase)])


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="Scripts/find-bugs/node-cases", description=__doc__)
    parser.add_argument("words", nargs="*", metavar="WORD", help="run the cases with one of these in FILE.CLASS.METHOD")
    parser.add_argument("--kinds", type=lambda text: text.split(","), default=KINDS, help=f"of {','.join(KINDS)}")
    parser.add_argument("--quick", action="store_true", help="only what CI runs")
    parser.add_argument("--binary", type=Path, default=default_program(), help=DEFAULT_PROGRAM_HELP)
    parser.add_argument("--control-binary", type=Path, help="another program for the control plane")
    parser.add_argument("--programs", type=Path, metavar="DIRECTORY", help="another containerd, or gVisor")
    parser.add_argument("--logs", type=Path, metavar="DIRECTORY", help="where to keep the machines' logs")
    arguments = parser.parse_args()
    if unknown := set(arguments.kinds) - set(KINDS):
        parser.error(f"there is no kind of node {unknown.pop()}")
    if not arguments.binary.is_file():
        parser.error(f"there is no program {arguments.binary}")
    return arguments


def choose(kind: str, words: list[str], only_quick: bool) -> list[NodeCase]:
    chosen = []
    for file in sorted(Path(__file__).with_name("node_cases").glob("*.py")):
        module = importlib.import_module(f"node_cases.{file.stem}")
        for case in vars(module).values():
            if not (isinstance(case, type) and issubclass(case, NodeCase) and case.__module__ == module.__name__):
                continue
            for name, method in vars(case).items():
                kinds = getattr(method, "quick_kinds", ()) if only_quick else getattr(method, "kinds", KINDS)
                is_named = not words or any(word in f"{file.stem}.{case.__name__}.{name}" for word in words)
                if name.startswith("test_") and is_named and kind in kinds:
                    chosen.append(case(name, kind))
    return chosen


def main() -> None:
    arguments = parse_arguments()
    chosen = {kind: cases for kind in arguments.kinds if (cases := choose(kind, arguments.words, arguments.quick))}
    if not chosen:
        sys.exit("no case matches")
    if "kubelet" in chosen and not (KUBERNETES / "kubelet").exists():
        sys.exit("there is no kubelet: run Scripts/prepare/fetch-peers, or give --kinds embedded,containerd")
    Lab.programs = arguments.programs
    harness.go_outside()
    runner = skips.Runner(sys.stdout, descriptions=False, verbosity=2, resultclass=TimedResult)
    passed = True
    with harness.Site() as site:
        try:
            build = Build(arguments.binary)
            NodeCase.lab = Lab(site, build, Build(arguments.control_binary) if arguments.control_binary else build)
            for cases in chosen.values():
                passed &= runner.run(unittest.TestSuite(cases)).wasSuccessful()
                NodeCase.lab.remove_shared_nodes()
        finally:
            if arguments.logs:
                logs.save(arguments.logs)
            elif not passed:
                print(logs.last_lines([machine.disk for machine in site.machines]))
    sys.exit(not passed)


if __name__ == "__main__":
    main()
