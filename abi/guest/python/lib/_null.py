"""/dev/null, for open."""

import io
import os
from collections.abc import Buffer


class Null(io.RawIOBase):
    name = os.devnull

    def readable(self) -> bool:
        return True

    def writable(self) -> bool:
        return True

    def readinto(self, buffer: Buffer) -> int:
        return 0

    def write(self, data: Buffer) -> int:
        return memoryview(data).nbytes
