"""Lets a preparation use a package without anybody noticing. The package imports its parts and fills its caches, and
Python specialises its code.

The author's hooks, and the wrappers of Sentry or OpenTelemetry, must not see a case that was made up. So a step names
the packages that it expects, and is stopped before the first function of anybody else. Nothing is undone, so a step
gives made-up values only to objects that it has made itself."""

import gc
import os
import sys
from collections.abc import Callable
from contextlib import suppress
from functools import cache
from types import CodeType, FrameType
from typing import Any

import _guesthand as host
from guesthand._unfinished import is_own

Step = Callable[[], object]

URL = "https://rehearsal.invalid/a"  # for `answered`
ROUNDS = 8  # Python has specialised a function by then
BLOCKS = 150_000  # allocations, or about 8 MiB
TOOL = 3  # an id that Python reserves for nobody
DEBUG, INFO = -4, 0
SPARE = 8  # the part of the memory that preparations leave to messages

# Python asks everybody's finders and abstract classes. They learn nothing of the case.
QUESTIONS = {"find_spec", "__subclasscheck__", "__subclasshook__", "__instancecheck__"}

monitoring: Any = vars(sys)["monitoring"]
last_block = 0  # set when the preparations begin
repeats: list[Step] = []  # for the end of all preparations, because each guard makes Python write to all code again


class Stranger(BaseException):
    """Stops a step. It is no Exception, so that packages do not take it for a result."""


def budget() -> int:
    """Returns after how many allocations no further step begins. A large application gets half of what it has."""
    return max(BLOCKS, sys.getallocatedblocks() // 2)


def has_memory() -> bool:
    top = id(bytes(1 << 18))  # a large block lies near the end of the memory that is in use
    most = int(host.attribute("start.memory"))
    if most and top > most - most // SPARE:
        left_out("its packages", "the handler's memory is nearly full; raise memory")
        return False
    return True


def has_room() -> bool:
    if sys.getallocatedblocks() >= last_block:
        left_out("some packages", "the preparations have used up their share of memory; a warm image has no such bound")
        return False
    return has_memory()


def quietly(step: Step) -> None:
    logging: Any = sys.modules.get("logging")
    if not logging:
        step()
        return
    before = logging.root.manager.disable
    logging.disable()
    try:
        step()
    finally:
        logging.disable(before)


def is_bystander(frame: FrameType) -> bool:
    """Reports whether a stranger only answers such a question, or serves an import, which must not stop halfway."""
    caller: FrameType | None = frame
    while caller and caller.f_code is not guarded.__code__:
        name = caller.f_code.co_name
        if name in QUESTIONS or (name == "<module>" and caller is not frame):
            return True
        caller = caller.f_back
    return False


def guarded(step: Step, packages: str) -> bool:
    """Reports whether the step has run with only these packages and Python's library."""
    expected = {"guesthand", "importer", "typing_extensions", *packages.split()}
    strangers = []

    def check(code: CodeType, offset: int) -> Any:
        file = code.co_filename
        top = file[1:].partition("/")[0].removesuffix(".py")
        known = file.startswith(("<", "/_")) or top in expected or top in sys.stdlib_module_names
        if code.co_name == "urandom":  # if the package kept an id, all messages would have the same
            if "urandom" in expected:
                return None
        elif known and not is_own(file):
            return monitoring.DISABLE
        if is_bystander(sys._getframe(1)):
            return None
        strangers.append(f"{code.co_qualname} of {file}")
        raise Stranger

    if not has_room() or monitoring.get_tool(TOOL):
        return False
    collects = gc.isenabled()
    gc.disable()  # the guard would stop other people's finalizers
    monitoring.use_tool_id(TOOL, "rehearsal")
    monitoring.register_callback(TOOL, monitoring.events.PY_START, check)
    monitoring.restart_events()  # an earlier guard may have allowed more
    monitoring.set_events(TOOL, monitoring.events.PY_START)
    try:
        with suppress(Stranger):
            quietly(step)
    finally:
        monitoring.set_events(TOOL, 0)
        monitoring.free_tool_id(TOOL)
        if collects:
            gc.enable()
    if strangers:
        left_out(packages.partition(" ")[0] or "Python's library", f"it would run {strangers[0]}")
    return not strangers


@cache
def left_out(name: str, why: str) -> None:
    """The command build shows the lines that begin like this."""
    host.log(INFO, f"a preparation is left out, so each message repeats the first use of {name}: {why}")


def guess(step: Step, packages: str = "") -> bool:
    """Like guarded, for a step that may well fail. If a message does the same, it gets the error itself."""
    try:
        return guarded(step, packages)
    except MemoryError:
        raise
    except Exception as e:
        host.log(DEBUG, f"a preparation is left out: {e!r}")
        return False


def rehearse(step: Step, packages: str = "", rounds: int = ROUNDS) -> None:
    if guarded(step, packages):
        repeats.extend([step] * rounds)


def answered(step: Step, body: bytes = b"{}") -> Step:
    """Returns a step whose requests all get this JSON, without the host. It sees no environment, and so no proxy."""
    import _exchange
    import _tcp

    async def respond(exchange: Any, timeout: float | None) -> tuple[int, bytes, list[_exchange.Header]]:
        exchange.first = body
        return 200, b"OK", [(b"Content-Type", b"application/json"), (b"Content-Length", b"%d" % len(body))]

    def run() -> None:
        changes: list[tuple[Any, str, Any]] = [
            (_exchange.Exchange, "respond", respond), (_tcp, "ask", lambda *_: ""), (os.environ, "_data", {})]
        real = [(owner, name, getattr(owner, name)) for owner, name, _ in changes]
        try:
            for change in changes:
                setattr(*change)
            step()
        finally:
            for change in real:
                setattr(*change)

    return run
