"""Warns of files that Django's storage misses, also if MEDIA_ROOT is inside a package."""

from types import ModuleType

import _disk
from _packages import Execute


def storage(module: ModuleType, execute: Execute) -> None:
    execute(module)
    _disk.go_betweens.append("django.core.files.")


adapters = {"django.core.files.storage": storage}
