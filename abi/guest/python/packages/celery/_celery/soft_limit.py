"""Raises SoftTimeLimitExceeded in a task. A handler has no signals. So the limit shortens the task's waits, and the
author's own functions look at the clock when they begin or loop."""

import sys
from collections.abc import Callable
from math import ceil
from opcode import opname
from time import monotonic
from types import CodeType, FunctionType, MethodType
from typing import Any, NoReturn

import _threads
from celery.exceptions import SoftTimeLimitExceeded
from guesthand import _host

monitoring: Any = vars(sys)["monitoring"]
events = monitoring.events
TOOL = 4  # an id that Python reserves for nobody
WATCHED = events.PY_START | events.JUMP | events.CALL
NEVER = float("inf")
MAX_WRAPPERS = 16  # around one function
MAX_STEPS = 16  # instructions between the limit and its exception


class SoftLimit:
    """A context in which the exception is raised once."""

    def __init__(self, seconds: float, function: Any) -> None:
        self.end = monotonic() + seconds
        self.function = function
        self.watched: dict[int, CodeType] = {}
        self.steps = 0
        self.real_sleep: Callable[[float], None] = vars(_threads)["sleep_alone"]
        self.real = {name: getattr(_host, name) for name in ("wait", "http_wait", "call_wait")}

    def __enter__(self) -> None:
        monitoring.use_tool_id(TOOL, "soft_time_limit")
        monitoring.register_callback(TOOL, events.PY_START, self.check)
        monitoring.register_callback(TOOL, events.JUMP, self.check)
        monitoring.register_callback(TOOL, events.CALL, self.on_call)
        monitoring.register_callback(TOOL, events.INSTRUCTION, self.on_instruction)
        self.watch(self.function)
        vars(_threads)["sleep_alone"] = self.sleep
        vars(_host).update({name: getattr(self, name) for name in self.real})

    def __exit__(self, *error: object) -> None:
        self.set_events(0)
        monitoring.free_tool_id(TOOL)
        vars(_threads)["sleep_alone"] = self.real_sleep
        vars(_host).update(self.real)

    def expire(self) -> NoReturn:
        self.end = NEVER
        self.set_events(0)
        raise SoftTimeLimitExceeded()

    def set_events(self, wanted: int) -> None:
        for code in self.watched.values():
            monitoring.set_local_events(TOOL, code, wanted)

    def watch(self, function: Any) -> None:
        for _ in range(MAX_WRAPPERS):
            if type(function) is MethodType:
                function = function.__func__
            if type(function) is not FunctionType:
                return
            code = function.__code__
            if id(code) not in self.watched and not code.co_filename.startswith(("/", "<")):
                self.watched[id(code)] = code
                monitoring.set_local_events(TOOL, code, WATCHED)
            function = getattr(function, "__wrapped__", None)

    def on_call(self, code: CodeType, offset: int, function: Any, argument: object) -> Any:
        self.watch(function)
        self.check()
        return monitoring.DISABLE

    def check(self, code: object = None, offset: int = 0, target: int = 0) -> None:
        if monotonic() >= self.end:
            self.set_events(events.INSTRUCTION)

    def on_instruction(self, code: CodeType, offset: int) -> None:
        """Python leaves some jumps outside their `try`, so the exception waits for an ordinary instruction."""
        self.steps += 1
        if self.steps >= MAX_STEPS or opname[code.co_code[offset]].startswith(("LOAD", "STORE", "POP_TOP")):
            self.expire()

    def sleep(self, seconds: float) -> None:
        left = max(0, self.end - monotonic())
        self.real_sleep(min(seconds, left))
        if seconds >= left:
            self.expire()

    def wait(self, ms: int, calls: list[int]) -> Any:
        left = max(0, self.end - monotonic()) * 1000
        if self.end == NEVER or 0 <= ms <= left:
            return self.real["wait"](ms, calls)
        return self.real["wait"](min(ceil(left), 2**31 - 1), calls) or self.expire()

    def http_wait(self, call: int) -> Any:
        try:
            self.wait(-1, [call])
        except SoftTimeLimitExceeded:
            _host.cancel(call)
            raise
        return self.real["http_wait"](call)

    def call_wait(self, call: int) -> Any:
        """A statement is not interrupted, so that the clean-up can still use its connection."""
        answer = self.real["call_wait"](call)
        self.check()
        return answer
