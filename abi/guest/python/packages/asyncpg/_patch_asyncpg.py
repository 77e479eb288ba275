"""Says what to use in place of asyncpg."""

from types import ModuleType

from _packages import Execute


def driver_in_c(module: ModuleType, execute: Execute) -> None:
    """Says what to use instead. A module of this name that is all Python, such as the author's own stub, runs."""
    try:
        execute(module)
    except ImportError:
        raise ImportError(f"{module.__name__} is written in C, so it cannot run in a handler. Use psycopg 3 instead: "
                          "pip install psycopg. For SQLAlchemy, begin the URL with postgresql+psycopg://",
                          name=module.__name__) from None


adapters = {"asyncpg": driver_in_c}
