"""Lets the pool work without threads."""

from types import ModuleType

from _packages import Execute


def pool(module: ModuleType, execute: Execute) -> None:
    from _psycopg_pool import adapt
    execute(module)
    adapt(module)


adapters = {"psycopg_pool.pool": pool}
