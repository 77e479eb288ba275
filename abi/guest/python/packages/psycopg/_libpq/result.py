"""The result of one statement."""

from collections.abc import Sequence

from guesthand import _wire

# The values of psycopg.pq.ExecStatus. Plain numbers are faster than the members of an enumeration.
(EMPTY_QUERY, COMMAND_OK, TUPLES_OK, COPY_OUT, COPY_IN, BAD_RESPONSE, NONFATAL_ERROR, FATAL_ERROR, COPY_BOTH,
 SINGLE_TUPLE, PIPELINE_SYNC, PIPELINE_ABORTED, TUPLES_CHUNK) = range(13)

_SEVERITY, _MESSAGE, _POSITION = b"SMP"
_more_lines = dict(zip(b"DHqW", (b"DETAIL", b"HINT", b"QUERY", b"CONTEXT"), strict=True))
_no_column: _wire.Column = b"", 0, 0, 0, 0, 0, 0


class PGresult:
    """Rows stay in the host's answer until they are read, because as objects they would need many times the memory."""

    oid_value = 0  # tables have had no OIDs since PostgreSQL 12
    parameters: Sequence[int] = ()
    fields: dict[int, bytes] = {}  # of an error or a notice

    def __init__(self, status: int) -> None:
        # Each statement reads these. Python does that faster if the class has no defaults for them.
        self.status = status
        self.columns: Sequence[_wire.Column] = ()
        self.nfields = 0
        self.binary_tuples = 0
        self.answer = b""
        self.rows: Sequence[int] = ()  # where each row, or each piece of a COPY, begins in the answer
        self.command_status: bytes | None = None
        self._row_number = -1
        self._row: Sequence[bytes | None] = ()

    def describe(self, columns: Sequence[_wire.Column]) -> None:
        self.columns = columns
        self.nfields = len(columns)
        self.binary_tuples = columns[0][6] if columns else 0

    def set_attributes(self, descriptions: Sequence[tuple[bytes, int, int, int, int, int, int]]) -> None:
        self.describe([(name, table, number, oid, size, modifier, form)
                       for name, table, number, form, oid, size, modifier in descriptions])

    def clear(self) -> None:
        vars(self).clear()
        PGresult.__init__(self, FATAL_ERROR)

    @property
    def ntuples(self) -> int:
        return 0 if self.status == COPY_OUT else len(self.rows)

    def get_value(self, row_number: int, column_number: int) -> bytes | None:
        if row_number != self._row_number:
            self._row = _wire.row(self.answer, self.rows[row_number])
            self._row_number = row_number
        return self._row[column_number]

    def _column(self, number: int) -> _wire.Column:
        return self.columns[number] if 0 <= number < self.nfields else _no_column

    def fname(self, column_number: int) -> bytes | None:
        return self._column(column_number)[0] or None

    def ftable(self, column_number: int) -> int:
        return self._column(column_number)[1]

    def ftablecol(self, column_number: int) -> int:
        return self._column(column_number)[2]

    def ftype(self, column_number: int) -> int:
        return self._column(column_number)[3]

    def fsize(self, column_number: int) -> int:
        return self._column(column_number)[4]

    def fmod(self, column_number: int) -> int:
        return self._column(column_number)[5]

    def fformat(self, column_number: int) -> int:
        return self._column(column_number)[6]

    @property
    def nparams(self) -> int:
        return len(self.parameters)

    def param_type(self, param_number: int) -> int:
        return self.parameters[param_number]

    @property
    def command_tuples(self) -> int | None:
        return _wire.affected(self.command_status) if self.command_status else None

    def error_field(self, fieldcode: int) -> bytes | None:
        return self.fields.get(fieldcode)

    @property
    def error_message(self) -> bytes:
        return self.fields.get(_SEVERITY, b"ERROR") + b":  " + self._text() + b"\n" if self.fields else b""

    def get_error_message(self, encoding: str = "utf-8") -> str:
        return self._text().decode(encoding, "replace") or "no error details available"

    def _text(self) -> bytes:
        text = self.fields.get(_MESSAGE, b"")
        if _POSITION in self.fields:
            text += b" at character " + self.fields[_POSITION]
        for letter, label in _more_lines.items():
            if letter in self.fields:
                text += b"\n%b:  %b" % (label, self.fields[letter])
        return text
