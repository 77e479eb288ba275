"""What this package needs of psycopg 3. A handler with only psycopg2 gets plain substitutes."""

from collections import namedtuple
from typing import TYPE_CHECKING

from _packages import exists

__all__ = ["ConninfoOption", "NotSupportedError", "OperationalError", "pg2pyenc"]

if TYPE_CHECKING or exists("psycopg"):
    from psycopg._encodings import pg2pyenc
    from psycopg.errors import NotSupportedError, OperationalError
    from psycopg.pq.misc import ConninfoOption
else:
    ConninfoOption = namedtuple("ConninfoOption", "keyword envvar compiled val label dispchar dispsize")

    class NotSupportedError(Exception):
        pass

    class OperationalError(Exception):
        pass

    def pg2pyenc(name: bytes) -> str:
        from psycopg2.extensions import encodings
        return encodings[name.decode()]
