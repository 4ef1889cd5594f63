"""Test cases on made machines, for what a day doesn't show. The cases of a class share a site, and mostly a cluster."""

import unittest

from cluster import Build

from . import encryption, joining, membership, one_machine, settings
from .case import Case


def run(build: Build, words: list[str], only_quick: bool) -> bool:
    Case.build = build
    chosen = unittest.TestSuite()
    kinds = (one_machine.Running, one_machine.Stopping, joining.Joining, membership.Membership, encryption.Encryption,
             settings.Settings)
    for kind in kinds:
        # In the order of the file: what takes a cluster apart comes last.
        for name, method in vars(kind).items():
            is_named = not words or any(word in f"{kind.__name__}.{name}" for word in words)
            if name.startswith("test_") and is_named and (hasattr(method, "is_quick") or not only_quick):
                chosen.addTest(kind(name))
    if not chosen.countTestCases():
        print(f"no case has one of these words in its name: {' '.join(words)}")
        return False
    return unittest.TextTestRunner(verbosity=2).run(chosen).wasSuccessful()
