"""After a fork, an ObjectId has only 40 new bits. That is too few if each message is a process."""

import os
from types import ModuleType

from _packages import Execute


def objectid(module: ModuleType, execute: Execute) -> None:
    def renew() -> None:
        module.ObjectId._inc = int.from_bytes(os.urandom(3))

    execute(module)
    os.register_at_fork(after_in_child=renew)


adapters = {"bson.objectid": objectid}
