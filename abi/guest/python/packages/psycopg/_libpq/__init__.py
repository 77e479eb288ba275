"""Takes the place of libpq below psycopg 3. _patch_psycopg.py puts it where psycopg expects its wrapper of the C
library, so the classes follow psycopg.pq.abc. The host logs in and does TLS."""

from .connection import PGcancel, PGcancelConn, PGconn
from .conninfo import Conninfo
from .escaping import Escaping
from .result import PGresult

__all__ = [
    "Conninfo", "Escaping", "PGcancel", "PGcancelConn", "PGconn", "PGresult", "__build_version__", "__impl__",
    "version",
]

__impl__ = "python"  # for any other, psycopg imports more compiled code
__build_version__ = 170000  # psycopg chooses its features by this


def version() -> int:
    return __build_version__
