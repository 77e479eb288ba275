"""Lets pickle find the function that makes a pattern. A built-in module of the old kind does not know its package."""

from types import ModuleType

from _packages import Execute


def main(module: ModuleType, execute: Execute) -> None:
    execute(module)
    module._regex.compile.__module__ = "regex._regex"


adapters = {"regex._main": main}
