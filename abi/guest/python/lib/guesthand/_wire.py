"""A connection to the handler's database, and the messages of PostgreSQL's protocol. The host answers each call with
all that a server would send for the bytes so far. Nothing arrives unasked."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import count
from struct import Struct, pack

from . import HostError, _host, _side

Column = tuple[bytes, int, int, int, int, int, int]  # name, table, number in the table, type, size, modifier, format

# Writers pass on what they have collected when it reaches this size, so that a large COPY needs little memory.
CHUNK = 256 << 10
MOST_PARAMETERS = 65535

SYNC = b"S\0\0\0\4"
FLUSH = b"H\0\0\0\4"
TERMINATE = b"X\0\0\0\4"
_CANCEL = pack("!II8x", 16, 80877102)
_DESCRIBE_AND_EXECUTE = b"D\0\0\0\6P\0" + b"E\0\0\0\x09\0\0\0\0\0"
_NULL = b"\xff\xff\xff\xff"

_int32 = Struct("!i")
pack_int32, int32_at = _int32.pack, _int32.unpack_from
_column_at = Struct("!IhIhih").unpack_from

_numbers = count(1)


class Connection:
    """Carries bytes to the database with this name. An empty name means the handler's database. With `parts`, a
    large answer comes in parts of whole messages."""

    def __init__(self, database: str, parts: bool = False) -> None:
        self._parts = int(parts)
        self._cancelled = False
        self.more = False  # the host has another part
        self._target = f"{database}/{next(_numbers)}"
        self._doing = f"connect to the database {database}".rstrip()
        self.used = False  # the host knows this connection

    def exchange(self, data: bytes | bytearray) -> bytes:
        if _side.before_statement:
            _side.tell(statement=True)
        answer = _host.call_start("sql_send", self._target, data, self._parts)
        if answer >= 0:
            answer = _host.call_wait(answer)
        if not isinstance(answer, bytes):
            raise HostError("send to the database" if self.used else self._doing, answer)
        self.used = True
        self.more = answer.startswith(b"+")
        return answer[1:] if self.more else answer

    def next_part(self) -> bytes:
        cancelled, self._cancelled = self._cancelled, False
        return self.exchange(_CANCEL if cancelled else b"")

    def cancel(self) -> None:
        """Ends the statement whose answer is arriving. Its error follows the parts that are on their way."""
        self._cancelled = self.more

    def close(self) -> None:
        """Ends the connection. The host rolls back its open transaction."""
        if self.used:
            self.exchange(TERMINATE)
            self.used = False


def message(kind: bytes, body: bytes) -> bytes:
    return kind + pack_int32(len(body) + 4) + body


def parse(name: bytes, text: bytes, types: Sequence[int] | None = None) -> bytes:
    """Returns the message that prepares a statement."""
    listed = pack(f"!H{len(types)}I", len(types), *types) if types else b"\0\0"
    return message(b"P", b"%b\0%b\0%b" % (name, text, listed))


def execute(name: bytes, values: Sequence[bytes | bytearray | memoryview | None], formats: Sequence[int] = (),
            result_format: int = 0) -> bytes:
    """Returns the messages that run a prepared statement and describe its rows."""
    parts: list[bytes | bytearray | memoryview]
    parts = [b"\0", name, pack(f"!xH{len(formats)}hH", len(formats), *formats, len(values))]
    for value in values:
        if value is None:
            parts.append(_NULL)
        else:
            parts += pack_int32(value.nbytes if isinstance(value, memoryview) else len(value)), value
    parts.append(b"\0\1\0\1" if result_format else b"\0\0")
    return message(b"B", b"".join(parts)) + _DESCRIBE_AND_EXECUTE


# The next functions read the body of one message, which is answer[at:end].


def columns(answer: bytes, at: int, end: int) -> list[Column]:
    found: list[Column] = []
    at += 2
    while at < end:
        zero = answer.index(0, at)
        found.append((answer[at:zero], *_column_at(answer, zero + 1)))
        at = zero + 19
    return found


def row(answer: bytes, at: int) -> list[bytes | None]:
    values: list[bytes | None] = []
    count = answer[at] << 8 | answer[at + 1]
    at += 2
    for _ in range(count):
        size = int32_at(answer, at)[0]
        at += 4
        if size < 0:
            values.append(None)
        else:
            values.append(answer[at:at + size])
            at += size
    return values


def parameter_types(answer: bytes, at: int, end: int) -> list[int]:
    return [int.from_bytes(answer[i:i + 4], "big") for i in range(at + 2, end, 4)]


def fields(answer: bytes, at: int, end: int) -> dict[int, bytes]:
    """Returns the fields of an error or a notice by their letters."""
    return {field[0]: field[1:] for field in answer[at:end].split(b"\0") if field}


def affected(tag: bytes) -> int | None:
    """Returns the number of rows in a tag like "INSERT 0 5", if it has one."""
    last = tag.rpartition(b" ")[2]
    return int(last) if last.isdigit() else None
