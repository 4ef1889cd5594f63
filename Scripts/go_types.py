"""The path that the first release had."""

from prepare.go_types import *  # noqa: F403
