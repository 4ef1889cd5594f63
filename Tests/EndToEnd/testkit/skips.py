"""Reports skipped cases to `Scripts/test`, which holds their reasons against `.ci/allowed-skips`."""

import unittest
from typing import Any


class Runner(unittest.TextTestRunner):
    """Prints each skip as Swift Testing does. `Program.run` of `TestKit` passes such lines on to the suite's log."""

    def run(self, test: Any) -> Any:
        result = super().run(test)
        for case, reason in result.skipped:
            print(f"\n➜ {case.id()} skipped: {reason}", flush=True)
        return result
