"""Quotes values that become part of a statement's text, as with ClientCursor and psycopg.sql."""

from guesthand._values import bytea

from .connection import Buffer, PGconn
from .driver import OperationalError


class Escaping:
    def __init__(self, conn: PGconn | None = None) -> None:
        self.conn = conn

    def escape_literal(self, data: Buffer) -> bytes:
        text = self._checked(data).replace(b"'", b"''")
        if b"\\" in text:  # this form means the same whatever standard_conforming_strings is
            return b" E'%b'" % text.replace(b"\\", b"\\\\")
        return b"'%b'" % text

    def escape_identifier(self, data: Buffer) -> bytes:
        return b'"%b"' % self._checked(data).replace(b'"', b'""')

    def escape_string(self, data: Buffer) -> bytes:
        return self._backslashes(self._checked(data).replace(b"'", b"''"))

    def escape_bytea(self, data: Buffer) -> bytes:
        if not self.conn:  # psycopg expects the old form then
            return b"".join(b"\\%03o" % byte for byte in bytes(data))
        return self._backslashes(b"\\x") + data.hex().encode()

    def unescape_bytea(self, data: Buffer) -> bytes:
        return bytea(bytes(data))

    def _backslashes(self, text: bytes) -> bytes:
        if self.conn and self.conn.parameter_status(b"standard_conforming_strings") == b"off":
            return text.replace(b"\\", b"\\\\")
        return text

    def _checked(self, data: Buffer) -> bytes:
        """Refuses what could end the statement or hide a quote from the server."""
        text = bytes(data)
        if 0 in text:
            raise OperationalError("cannot quote a text that contains the character NUL")
        if self.conn and not text.isascii():
            try:
                text.decode(self.conn._encoding)
            except UnicodeDecodeError as e:
                raise OperationalError(f"cannot quote a text that is not valid {e.encoding}") from None
        return text
