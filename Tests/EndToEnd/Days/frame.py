"""The frame of the operator's days: the seeded draw of actions, the diary, the report and the command line.

A judge subclasses `Day`, registers its actions in an `Actions`, and calls `main`.
Docs/Internals/Testing/OperatorDays.md describes the judges.
"""

import argparse
import collections
import dataclasses
import json
import random
import shlex
import shutil
import signal
import sys
import tempfile
import time
import traceback
from collections.abc import Callable
from pathlib import Path
from typing import Any, Optional

sys.path.append(str(Path(__file__).resolve().parents[1]))
from testkit.paths import DEFAULT_PROGRAM_HELP, default_program

# The options that select days or collect results, which the command that repeats one day leaves out.
BATCH_OPTIONS = ("seed", "seeds", "first_seed", "tally", "at_least")


class Violation(Exception):
    """The product failed a check. `check` is the check's short name, by which findings are grouped."""

    def __init__(self, check: str, detail: str):
        super().__init__(f"{check}: {detail}")


@dataclasses.dataclass(frozen=True)
class Action:
    name: str
    weight: float
    is_possible: Callable[[Any], object]
    run: Callable[[Any], None]


class Actions(dict[str, Action]):
    """A judge's actions by name."""

    def add(self, weight: float = 1, when: Callable[[Any], object] = lambda day: True) -> Callable[[Any], Any]:
        """Registers a function of the day as an action, which can be drawn while `when(day)` is true."""

        def register(run: Callable[[Any], None]) -> Callable[[Any], None]:
            name = run.__name__.replace("_", "-")
            self[name] = Action(name, weight, when, run)
            return run

        return register

    def draw(self, day: "Day") -> Action:
        possible = [action for action in self.values() if action.is_possible(day)]
        return day.random.choices(possible, [action.weight for action in possible])[0]


class Day:
    """One seed's cluster, its operator and its checks. Any method or action may raise `Violation`."""

    def __init__(self, seed: int, options: argparse.Namespace, folder: Path):
        self.seed = seed
        self.options = options
        # The folder is for data and logs. It is kept if the day fails.
        self.folder = folder
        # Every step gets a generator of its own, so that a race in one step doesn't shift the draws of the next.
        self.random = random.Random(f"{seed}/begin")
        self.diary: list[str] = []
        self.counts: collections.Counter[str] = collections.Counter()
        self.began = time.monotonic()

    def begin(self) -> None:
        """Starts the cluster and its clients."""

    def check(self) -> None:
        """Runs after each action."""

    def end(self) -> None:
        """Runs after the last action's check, for the checks that are made once."""

    def close(self) -> None:
        """Stops everything that the day started. It also runs after a failure, even one in `begin`."""

    def note(self, text: str) -> None:
        """Adds a line to the diary."""
        line = f"{time.monotonic() - self.began:6.1f}  {text}"
        self.diary.append(line)
        if self.options.verbose:
            print(line, flush=True)

    def count(self, name: str) -> None:
        """Counts a variant of an action, or a piece of advice, for the table at the end of a run."""
        self.counts[name] += 1

    def chance(self, probability: float) -> bool:
        return self.random.random() < probability

    def live(self, actions: Actions) -> None:
        self.begin()
        for step, name in enumerate(self.options.play or [None] * self.options.actions, start=1):
            self.random = random.Random(f"{self.seed}/{step}")
            action = actions[name] if name else actions.draw(self)
            if not action.is_possible(self):
                self.note(f"{step}. {action.name} is not possible now")
                continue
            self.note(f"{step}. {action.name}")
            self.count(action.name)
            action.run(self)
            self.check()
        self.random = random.Random(f"{self.seed}/end")
        self.note("the day ends")
        self.end()


def repeating_command(parser: argparse.ArgumentParser, options: argparse.Namespace, seed: int) -> str:
    words = [sys.argv[0], "--seed", str(seed)]
    for name, value in vars(options).items():
        if name not in BATCH_OPTIONS and value != parser.get_default(name):
            values = [] if value is True else value if isinstance(value, list) else [value]
            words += ["--" + name.replace("_", "-"), *map(str, values)]
    return shlex.join(words)


def run_day(day: Day, actions: Actions, command: str) -> dict[str, Any]:
    """Runs and reports one day, and returns its line of the tally."""
    finding = None
    try:
        day.live(actions)
    except Violation as violation:
        finding = str(violation)
    except Exception:
        finding = f"the judge itself failed: {traceback.format_exc()}"
    finally:
        seconds = time.monotonic() - day.began
        day.close()
    (day.folder / "diary").write_text("\n".join([*day.diary, finding or "passed", ""]))
    if finding:
        print(*([] if day.options.verbose else day.diary), sep="\n")
        print(f"seed {day.seed} FAILED: {finding}\n  logs: {day.folder}\n  repeat: {command}", flush=True)
    else:
        print(f"seed {day.seed} passed in {seconds:.0f} s", flush=True)
        if not day.options.keep:
            shutil.rmtree(day.folder)
    return {"seed": day.seed, "finding": finding, "seconds": round(seconds, 1), "counts": day.counts}


def summarize(results: list[dict[str, Any]], actions: Actions, options: argparse.Namespace) -> bool:
    """Prints how often each action was drawn. Returns whether all days passed, and drew each action often enough."""
    counts = sum((collections.Counter(result["counts"]) for result in results), collections.Counter())
    if options.seed is None:
        for name in [*actions, *sorted(counts.keys() - actions.keys())]:
            print(f"{counts[name]:6}  {name}")
    failed = [result["seed"] for result in results if result["finding"]]
    print(f"{len(results) - len(failed)} of {len(results)} days passed" + (f"; failed: {failed}" if failed else ""))
    rare = [name for name in actions if counts[name] < options.at_least]
    if rare:
        print(f"drawn fewer than {options.at_least} times: {', '.join(rare)}")
    return not failed and not rare


def absolute_path(text: str) -> Path:
    return Path(text).absolute()


def main(
    day_type: type[Day], actions: Actions, description: Optional[str],
    add_options: Callable[[argparse.ArgumentParser], object] = lambda parser: None,
) -> None:
    """Runs the days that the command line names, one after the other, and exits with status 1 if any failed."""
    parser = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add("--binary", type=absolute_path, default=default_program(), help=DEFAULT_PROGRAM_HELP)
    add("--seed", type=int, help="run only this day")
    add("--seeds", type=int, default=1, help="the number of days (default: 1)")
    add("--first-seed", type=int, default=1, help="the first day's seed (default: 1)")
    add("--actions", type=int, default=10, help="the number of actions in a day (default: 10)")
    add("--play", nargs="+", choices=list(actions), metavar="ACTION", help="run these actions instead of drawing")
    add("--at-least", type=int, default=0, metavar="N", help="fail unless every action was drawn N times")
    add("--tally", type=absolute_path, metavar="FILE", help="append the results to FILE, and summarize all of it")
    add("--keep", action="store_true", help="keep the logs of days that pass")
    add("--verbose", action="store_true", help="print the diary as it is written")
    add_options(parser)
    options = parser.parse_args()
    # An exit, unlike the signal's default action, lets the day stop its processes.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))

    results = []
    seeds = range(options.first_seed, options.first_seed + options.seeds) if options.seed is None else [options.seed]
    for seed in seeds:
        day = day_type(seed, options, Path(tempfile.mkdtemp(prefix=f"day-{seed}-")))
        results.append(run_day(day, actions, repeating_command(parser, options, seed)))
        if options.tally:
            with options.tally.open("a") as tally:
                print(json.dumps(results[-1]), file=tally)
    if options.tally:
        results = [json.loads(line) for line in options.tally.read_text().splitlines()]
    sys.exit(0 if summarize(results, actions, options) else 1)
