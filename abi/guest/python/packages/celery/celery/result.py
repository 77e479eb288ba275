"""What a task gets for another one that it has started."""

from collections.abc import Iterator
from typing import Any

from .exceptions import NotSupported, Refused

NO_BACKEND = "there is no result backend; let the task store its result"


class AsyncResult:
    """Has only the id, since there is no result backend."""

    def __init__(self, id: str, **options: Any) -> None:
        self.id = self.task_id = id

    def __str__(self) -> str:
        return self.id

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):
            raise AttributeError(name)
        # Without a backend, Celery fails here too.
        raise NotSupported(f"AsyncResult.{name}", NO_BACKEND, catchable=True)

    revoke = Refused("AsyncResult.revoke", "use guesthand cancel, or let the task check whether it is still wanted")


class GroupResult(AsyncResult):
    def __init__(self, id: str, results: list[AsyncResult]) -> None:
        super().__init__(id)
        self.results = self.children = results

    def __iter__(self) -> Iterator[AsyncResult]:
        return iter(self.results)

    def __len__(self) -> int:
        return len(self.results)
