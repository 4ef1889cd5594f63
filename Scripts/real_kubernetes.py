"""The path that the first release had."""

from prepare.real_kubernetes import *  # noqa: F403
