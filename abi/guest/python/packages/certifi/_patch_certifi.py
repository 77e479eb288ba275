"""certifi's function for atexit only closes a file, so no run needs it."""

from types import ModuleType

import _ending
from _packages import Execute


def certifi(module: ModuleType, execute: Execute) -> None:
    _ending.needless.add("certifi")
    execute(module)


adapters = {"certifi": certifi}
