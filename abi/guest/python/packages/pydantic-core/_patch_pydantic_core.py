"""Says what to use in place of pydantic 2."""

from types import ModuleType

from _packages import Execute


def pydantic_core(module: ModuleType, execute: Execute) -> None:
    raise ImportError("pydantic 2 is written in Rust, so it cannot run in a handler. Use pydantic 1 instead: "
                      "pip install 'pydantic<2'", name=module.__name__)


adapters = {"pydantic_core": pydantic_core}
