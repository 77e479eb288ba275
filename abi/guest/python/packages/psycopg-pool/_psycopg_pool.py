"""Lets psycopg_pool's ConnectionPool work without its threads: the caller does each task at once. The pool never
shrinks, which costs nothing, because only the host has real connections."""

import sys
from types import ModuleType
from typing import Any


def adapt(module: ModuleType) -> None:
    def start_workers(pool: Any) -> None:
        pass

    def run_task(pool: Any, task: Any) -> None:
        task.run()

    def schedule_task(pool: Any, task: Any, delay: float) -> None:
        error = sys.exception()
        if isinstance(task, module.AddConnection) and error:  # a later attempt would fail in the same way
            pool._nconns -= 1
            pool._growing = False
            pool._waiting.clear()
            raise error

    def wait(client: Any, timeout: float) -> Any:
        if not (client.conn or client.error):
            client.error = module.PoolTimeout("all connections of the pool are in use, and no thread can return one")
        if client.error:
            raise client.error
        return client.conn

    module.ConnectionPool._start_workers = start_workers
    module.ConnectionPool.run_task = run_task
    module.ConnectionPool.schedule_task = schedule_task
    module.WaitingClient.wait = wait
