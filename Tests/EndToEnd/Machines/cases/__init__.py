"""Test cases on made machines, for what a day doesn't show. The cases of a class share a site, and mostly a cluster."""

import importlib
import pkgutil
import unittest

from cluster import Build
from testkit import skips

from .case import Case


def run(build: Build, words: list[str], only_quick: bool) -> bool:
    Case.build = build
    chosen = unittest.TestSuite()
    modules = [importlib.import_module(f".{found.name}", __name__) for found in pkgutil.iter_modules(__path__)]
    classes = [value for module in modules for value in vars(module).values() if isinstance(value, type)]
    for kind in dict.fromkeys(kind for kind in classes if issubclass(kind, Case)):
        # In the order of the file, inherited cases first: what takes a cluster apart comes last.
        for name, method in {key: value for base in reversed(kind.mro()) for key, value in vars(base).items()}.items():
            is_named = not words or any(word in f"{kind.__name__}.{name}" for word in words)
            if name.startswith("test_") and is_named and (hasattr(method, "is_quick") or not only_quick):
                chosen.addTest(kind(name))
    if not chosen.countTestCases():
        print(f"no case has one of these words in its name: {' '.join(words)}")
        return False
    return skips.Runner(verbosity=2).run(chosen).wasSuccessful()
