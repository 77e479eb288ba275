"""Puts _rpds in the place of rpds."""

from types import ModuleType

from _packages import Execute


def rpds(module: ModuleType, execute: Execute) -> None:
    import _rpds
    vars(module).update({name: getattr(_rpds, name) for name in _rpds.__all__})


adapters = {"rpds": rpds}
