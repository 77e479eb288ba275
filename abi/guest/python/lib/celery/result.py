"""What a task gets for another one that it has started."""

from typing import Any

from .exceptions import NotSupported


class AsyncResult:
    """Has only the id, since there is no result backend."""

    def __init__(self, id: str, **options: Any) -> None:
        self.id = self.task_id = id

    def __str__(self) -> str:
        return self.id

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):
            raise AttributeError(name)
        raise NotSupported(f"AsyncResult.{name}", "there is no result backend; let the task store its result")


class GroupResult(AsyncResult):
    def __init__(self, id: str, results: list[AsyncResult]) -> None:
        super().__init__(id)
        self.results = self.children = results
