"""Fits Django's storage and template loaders to a handler's files."""

import os
from types import ModuleType
from typing import Any

import _disk
from _packages import Execute


def storage(module: ModuleType, execute: Execute) -> None:
    """Warns of files that the storage misses, also if MEDIA_ROOT is inside a package."""
    execute(module)
    _disk.go_betweens.append("django.core.files.")


def move(module: ModuleType, execute: Execute) -> None:
    """Django looks whether a name is free, and then renames its upload. From /tmp that takes as long as a copy, so two
    runs would often get the same name. Django itself reserves the name when it moves a file to another disk."""
    execute(module)
    real = module.file_move_safe

    def file_move_safe(old_file_name: Any, new_file_name: Any, chunk_size: int = 1 << 16,
                       allow_overwrite: bool = False) -> None:
        if allow_overwrite or os.path.exists(new_file_name):
            real(old_file_name, new_file_name, chunk_size, allow_overwrite)
            return
        os.close(os.open(new_file_name, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600))
        try:
            real(old_file_name, new_file_name, chunk_size, True)
        except BaseException:
            os.remove(new_file_name)
            raise

    vars(module)["file_move_safe"] = file_move_safe


def template_loader(module: ModuleType, execute: Execute) -> None:
    """build puts the project's folders from DIRS into the module. So the project itself lacks one that the module
    lacks, and Django rightly goes on to the apps. A folder elsewhere on the machine still gets the warning."""
    execute(module)
    real = module.Loader.get_dirs

    def get_dirs(self: Any) -> Any:
        folders = real(self)
        for folder in folders:
            _disk.expect_absence(os.fspath(folder))
        return folders

    module.Loader.get_dirs = get_dirs


adapters = {
    "django.core.files.storage": storage,
    "django.core.files.move": move,
    "django.template.loaders.filesystem": template_loader,
}
