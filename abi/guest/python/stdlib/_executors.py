"""Lets the threads of a ThreadPoolExecutor take turns, and reports the errors of futures that nobody looks at."""

from typing import Any

from _threads import call
from guesthand import _side, _unfinished


def adapt(module: Any) -> None:
    base, item = module._base, module._WorkItem
    install_waiters = base._create_and_install_waiters

    def watching(method: Any) -> Any:
        def watch(future: Any, timeout: float | None = None) -> Any:
            future._watched = True
            return method(future, timeout)

        return watch

    def watch_all(futures: Any, return_when: str) -> Any:
        for future in futures:
            future._watched = True
        return install_waiters(futures, return_when)

    base.Future._watched = False
    base.Future.result = watching(base.Future.result)
    base.Future.exception = watching(base.Future.exception)
    base._create_and_install_waiters = watch_all
    module._WorkItem = lambda future, *work: item(
        future, run, (future, *_unfinished.origin(), _side.owner.get(), work), {})


def run(future: Any, place: str, direct: bool, owner: object, work: Any) -> Any:
    _side.owner.set(owner)  # the thread may be older than the message
    try:
        return call(*work)
    except Exception as e:
        error = e
        fatal = direct and _unfinished.returned

        def report() -> None:
            if not future._watched and not future._done_callbacks:
                _unfinished.failed("a function in an executor", place, error, fatal)

        _unfinished.at_end(future, report)
        raise
