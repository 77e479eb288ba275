"""/dev/null, for open."""

import io
import os

TYPE_CHECKING = False  # importing typing would cost each message that opens the file
if TYPE_CHECKING:
    from _typeshed import ReadableBuffer


class Null(io.RawIOBase):
    name = os.devnull

    def readable(self) -> bool:
        return True

    def writable(self) -> bool:
        return True

    def readinto(self, buffer: object) -> int:
        return 0

    def write(self, data: "ReadableBuffer") -> int:
        return memoryview(data).nbytes
