"""Adapts installed packages that need what a handler lacks, and puts into the memory image what they would import for
each message."""

import os
import sys
from collections.abc import Callable, Generator
from types import ModuleType
from typing import Any

import _guesthand as host
import guesthand
from _importer import Importer

Execute = Callable[[ModuleType], None]


def without_ctypes(module: ModuleType, execute: Execute) -> None:
    """The module imports ctypes only to find libpq. Other packages must still see that there is no ctypes."""
    names = [name for name in ("ctypes", "ctypes.util") if name not in sys.modules]
    sys.modules.update({name: ModuleType(name) for name in names})
    try:
        execute(module)
    finally:
        for name in names:
            del sys.modules[name]


def libpq(module: ModuleType, execute: Execute) -> None:
    import _libpq
    vars(module).update({name: getattr(_libpq, name) for name in _libpq.__all__})
    os.environ.setdefault("HOME", "/")  # Connection.info.dsn fails without it


def waiting(module: ModuleType, execute: Execute) -> None:
    from _libpq.waiting import wait, wait_async
    execute(module)
    vars(module).update(wait=wait, wait_conn=wait, wait_async=wait_async, wait_conn_async=wait_async)


def generators(module: ModuleType, execute: Execute) -> None:
    """psycopg polls for each result of a statement, but here all arrive at once."""
    execute(module)

    def run(pgconn: Any) -> Generator[int, int, Any]:
        return pgconn.take_results() or (yield from module.fetch_many(pgconn))

    vars(module)["execute"] = run


def without_process_key(module: ModuleType, execute: Execute) -> None:
    """billiard, which kombu imports, draws a key for child processes. A handler has none, and random numbers during the
    start would cost it its image."""
    urandom = os.urandom
    vars(os)["urandom"] = bytes
    try:
        execute(module)
    finally:
        vars(os)["urandom"] = urandom


def pool(module: ModuleType, execute: Execute) -> None:
    from _libpq.pool import adapt
    execute(module)
    adapt(module)


def botocore(module: ModuleType, execute: Execute) -> None:
    """Without credentials, as in a build, it would ask EC2's metadata service, and fail when the host refuses."""
    os.environ.setdefault("AWS_EC2_METADATA_DISABLED", "true")
    execute(module)


def jiter(module: ModuleType, execute: Execute) -> None:
    from _jiter import from_json
    vars(module)["from_json"] = from_json


def rpds(module: ModuleType, execute: Execute) -> None:
    import _rpds
    vars(module).update({name: getattr(_rpds, name) for name in _rpds.__all__})


def pydantic_core(module: ModuleType, execute: Execute) -> None:
    raise ImportError("pydantic 2 is written in Rust, so it cannot run in a handler. Use pydantic 1 instead: "
                      "pip install 'pydantic<2'", name=module.__name__)


def driver_in_c(module: ModuleType, execute: Execute) -> None:
    """Says what to use instead. A module of this name that is all Python, such as the author's own stub, runs."""
    try:
        execute(module)
    except ImportError:
        raise ImportError(f"{module.__name__} is written in C, so it cannot run in a handler. Use psycopg 3 instead: "
                          "pip install psycopg. For SQLAlchemy, begin the URL with postgresql+psycopg://",
                          name=module.__name__) from None


def httpx_transports(module: ModuleType, execute: Execute) -> None:
    from _httpx import adapt
    execute(module)
    adapt(module)


# Each function takes the place of running its module.
adapters = {
    "psycopg.pq.misc": without_ctypes,
    "psycopg.pq.pq_ctypes": libpq,
    "psycopg.generators": generators,
    "psycopg.waiting": waiting,
    "psycopg_pool.pool": pool,
    "httpx._transports.default": httpx_transports,
    "httpx2._transports.default": httpx_transports,
    "billiard.process": without_process_key,
    "botocore": botocore,
    "jiter": jiter,
    "rpds": rpds,
    "pydantic_core": pydantic_core,
    "psycopg2": driver_in_c,
    "asyncpg": driver_in_c,
}


class Adapter(Importer):  # type: ignore[misc]
    def find_spec(self, name: str, path: Any = None, target: Any = None) -> Any:
        return super().find_spec(name) if name in adapters else None

    def exec_module(self, module: ModuleType) -> None:
        adapters[module.__name__](module, super().exec_module)


def prepare_psycopg() -> None:
    from _libpq.rehearsal import rehearse
    rehearse()


def prepare_django() -> None:
    """Finds the relations between all models, and loads the backends with their compilers and patterns."""
    django = sys.modules["django"]
    if not django.apps.apps.ready:
        return
    for model in django.apps.apps.get_models():
        model._meta.get_fields()
    for connection in django.db.connections.all():
        if connection.vendor == "postgresql":
            connection.ops.compiler("SQLCompiler")
    for name, module in list(sys.modules.items()):
        for value in vars(module).values() if name.startswith("django.db.models.") else ():
            if type(value) is django.utils.functional.SimpleLazyObject:
                getattr(value, "pattern", None)


# If the script has imported the module, its function does what the first statement would do. Django imports psycopg.
preparations = {"django.db.models": prepare_django, "psycopg": prepare_psycopg}


def preload() -> None:
    """Runs after the script's top level. What a message imports or learns is lost with its instance."""
    for name, prepare in preparations.items():
        try:
            if name in sys.modules:
                prepare()
        except Exception as e:  # only speed is lost, and a real fault shows again in the handler
            host.log(4, f"could not prepare {name}, so messages take longer: {e!r}")
    if any(map(may_call_sql, list(sys.modules.items()))):
        __import__("guesthand._sql")


def may_call_sql(item: tuple[str, ModuleType]) -> bool:
    name, module = item
    if name.partition(".")[0] in ("guesthand", __name__, "_main") or type(module) is not ModuleType:
        return False
    if not any(value is guesthand or value is guesthand.sql for value in vars(module).values()):
        return False
    code = host.attribute("section.py." + name)
    return isinstance(code, bytes) and b"sql" in code


sys.meta_path.insert(0, Adapter())
