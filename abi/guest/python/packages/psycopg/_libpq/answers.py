"""Turns the server's messages into the results of the commands that were sent, in libpq's order."""

from collections import deque
from collections.abc import Callable, Iterator
from io import BytesIO

from guesthand import _wire

from .result import (
    COMMAND_OK,
    COPY_IN,
    COPY_OUT,
    EMPTY_QUERY,
    FATAL_ERROR,
    NONFATAL_ERROR,
    PIPELINE_ABORTED,
    PIPELINE_SYNC,
    TUPLES_OK,
    PGresult,
)

QUERY, EXECUTE, PREPARE, DESCRIBE, CLOSE, SYNC = range(6)  # kinds of commands

(_ROW, _COLUMNS, _COMPLETE, _READY, _PARSED, _BOUND, _CLOSED, _NO_DATA, _PARAMETERS, _EMPTY, _ERROR, _NOTICE, _SETTING,
 _KEY, _COPY_IN, _COPY_OUT, _COPY_DATA) = b"DTCZ123ntIENSKGHd"
_transaction_statuses = {ord("I"): 0, ord("T"): 2, ord("E"): 3}  # psycopg.pq.TransactionStatus


class Answers:
    """The part of a connection that receives."""

    notice_handler: Callable[[PGresult], None] | None = None
    backend_pid = 0
    _link: _wire.Connection

    def __init__(self) -> None:
        self._commands: deque[int] = deque()  # those whose answer has not ended
        self._results: deque[PGresult | None] = deque()  # in a pipeline, None follows the result of each command
        self._current: PGresult | None = None  # the result whose messages are arriving
        self._settings: dict[bytes, bytes] = {}
        self._transaction = 0
        self._pipeline = False
        self._aborted = False  # a command of the pipeline has failed, so the server skips all until the next Sync
        self._copying = False  # the server waits for the data of a COPY
        self._copying_out = False  # the data of a COPY TO has not all arrived
        self._pieces: Iterator[int] | None = None  # of the COPY that is being read
        self._copied = b""
        self._chunk: tuple[int, int] | None = None  # the status and size of the parts that rows are wanted in
        self._error: PGresult | None = None

    def _receive(self, answer: bytes) -> None:
        """Reads an answer to its end, or until the script has rows or data that it takes one by one."""
        self._receive_part(answer)
        while self._link.more and not self._copying_out and not (self._chunk and self._results):
            self._receive_part(self._link.next_part())

    def _with_rest(self, answer: bytes) -> bytes:
        """Adds all further parts, because a result has its rows in one buffer."""
        whole = BytesIO()
        whole.write(answer)
        while self._link.more:
            whole.write(self._link.next_part())
        return whole.getvalue()

    def _receive_part(self, answer: bytes) -> None:
        rows: list[int] = []
        if self._copying_out:
            self._copied, self._pieces = answer, iter(rows)
        elif self._current:
            self._current.answer, self._current.rows = answer, rows
        end = 0
        while end < len(answer):
            kind, at = answer[end], end + 5
            end += 1 + _wire.int32_at(answer, end + 1)[0]
            if kind == _ROW or kind == _COPY_DATA:
                rows.append(at)
            elif kind == _COLUMNS:
                if self._link.more and not self._chunk:
                    answer = self._with_rest(answer)
                result = self._current = self._current or PGresult(TUPLES_OK)
                result.describe(_wire.columns(answer, at, end))
                result.answer = answer
                result.rows = rows = []
                if self._commands[0] == DESCRIBE:
                    self._end(COMMAND_OK)
            elif kind == _COMPLETE:
                self._end(TUPLES_OK if self._current else COMMAND_OK).command_status = answer[at:end - 1]
            elif kind == _READY:
                self._ready(answer[at])
            elif kind == _COPY_OUT or kind == _COPY_IN:
                rows = self._begin_copy(kind, answer, at, end)
            elif kind != _BOUND:
                self._receive_other(kind, answer, at, end)
        if self._chunk:
            self._split(*self._chunk)

    def _receive_other(self, kind: int, answer: bytes, at: int, end: int) -> None:
        if kind == _PARSED or kind == _CLOSED or kind == _NO_DATA:
            if self._commands[0] == (PREPARE if kind == _PARSED else CLOSE if kind == _CLOSED else DESCRIBE):
                self._end(COMMAND_OK)
        elif kind == _PARAMETERS:
            self._current = PGresult(COMMAND_OK)
            self._current.parameters = _wire.parameter_types(answer, at, end)
        elif kind == _EMPTY:
            self._end(EMPTY_QUERY)
        elif kind == _ERROR:
            self._fail(_wire.fields(answer, at, end))
        elif kind == _NOTICE and self.notice_handler:
            notice = PGresult(NONFATAL_ERROR)
            notice.fields = _wire.fields(answer, at, end)
            self.notice_handler(notice)
        elif kind == _SETTING:
            name, _, value = answer[at:end - 1].partition(b"\0")
            self._settings[name] = value
        elif kind == _KEY:
            self.backend_pid = _wire.int32_at(answer, at)[0]

    def _begin_copy(self, kind: int, answer: bytes, at: int, end: int) -> list[int]:
        """Returns the list for the pieces of data that follow."""
        result = PGresult(COPY_IN if kind == _COPY_IN else COPY_OUT)
        result.describe([(b"", 0, 0, 0, 0, 0, answer[i + 1]) for i in range(at + 3, end, 2)])
        result.binary_tuples = answer[at]
        result.answer = answer
        pieces: list[int] = []
        result.rows = pieces
        self._results.append(result)
        self._copying = kind == _COPY_IN
        self._copying_out = kind == _COPY_OUT
        return pieces

    def _end(self, status: int) -> PGresult:
        """Completes the current result and returns it."""
        if self._chunk:
            self._split(*self._chunk)
        result = self._current or PGresult(status)
        result.status = status
        self._copying_out = False
        self._current = None
        self._results.append(result)
        if self._pipeline:
            self._results.append(None)
            self._aborted = self._commands.popleft() != SYNC and status == FATAL_ERROR
        return result

    def _split(self, status: int, size: int) -> None:
        """Moves the rows of the current result to results of their own."""
        if not (whole := self._current):
            return
        for i in range(0, len(whole.rows), size):
            part = PGresult(status)
            part.describe(whole.columns)
            part.answer = whole.answer
            part.rows = whole.rows[i:i + size]
            self._results.append(part)
        whole.rows = ()

    def _fail(self, fields: dict[int, bytes]) -> None:
        if self._chunk:
            self._split(*self._chunk)
        self._current = None
        self._copying = False
        at_sync = self._pipeline and self._commands[0] == SYNC
        self._error = self._end(FATAL_ERROR)
        self._error.fields = fields
        if at_sync:  # the commit has failed. psycopg expects one result for the Sync, so the error takes its place.
            self._commands.appendleft(QUERY)
        self._skip()

    def _skip(self) -> None:
        """Gives the commands that the server skips their results."""
        while self._aborted and self._commands and self._commands[0] != SYNC:
            self._commands.popleft()
            self._results += PGresult(PIPELINE_ABORTED), None

    def _ready(self, transaction: int) -> None:
        self._transaction = _transaction_statuses[transaction]
        self._aborted = False
        self._chunk = None
        if self._commands.popleft() == SYNC:
            self._results.append(PGresult(PIPELINE_SYNC))
