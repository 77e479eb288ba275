"""Puts what psycopg2's library calls into the image."""

from types import ModuleType

from _packages import Execute, exists


def extensions(module: ModuleType, execute: Execute) -> None:
    execute(module)
    if exists("psycopg"):
        __import__("psycopg")  # first, because it and _libpq import each other
    __import__("_libpq2")


adapters = {"psycopg2.extensions": extensions}
