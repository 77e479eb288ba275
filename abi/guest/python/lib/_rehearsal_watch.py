"""Watches the rehearsal of a package that nobody has read for that purpose. What can be undone is undone afterwards,
and anything else stops the rehearsal before it happens."""

import errno
import gc
import io
import os
import sys
import time
import warnings
from collections.abc import Callable, Iterator, Mapping
from contextlib import redirect_stderr, redirect_stdout
from functools import partial
from importlib import import_module
from types import BuiltinFunctionType, CodeType, FrameType, MethodDescriptorType
from typing import Any
from weakref import finalize

import _authored
import _environ
import _guesthand as host
import _rehearsal
from _importer import adapt
from _rehearsal import Step, Stranger, monitoring
from _undo import IMPURE, TYPING, Batch, CannotUndo, Undo, is_watched
from guesthand._unfinished import is_own

MAX_IMPORTS = 64
MAX_REQUESTS = 4
MAX_REPEATED = 20_000  # objects; to put back more would slow the start
MAX_READS = 1000  # of the clock, in a loop that waits

# They would report a call that never was.
OBSERVERS = "aws_xray_sdk", "ddtrace", "newrelic", "opentelemetry.instrumentation", "opentelemetry.sdk", "sentry_sdk"
# The libraries in machine code that keep nothing.
STATELESS = {"_pydantic_core", "jiter", "orjson", "pydantic_core"}

# Functions in C by their class or module, and functions of the platform by their file.
VARYING = {"Random.random", "Random.getrandbits", "datetime.now", "datetime.utcnow", "datetime.today", "date.today",
           "/_draws.py:urandom", "/_fork.py:<lambda>"}  # the last is getpid
CLOCKS = tuple("clock_gettime ctime gmtime localtime monotonic perf_counter process_time strftime time".split())
LASTING = {"/_threads.py:start", "/_threads.py:sleep", "_guesthand.call_start", "_guesthand.http_start",
           "_guesthand.message_send", "_sqlite3.connect"}
WRITING = {"posix." + name for name in "chdir ftruncate mkdir open remove rename replace rmdir unlink write".split()}
# An import may do these, because it stays too.
SETTING_UP = {"_locale.setlocale", "_signal.signal", "_socket.setdefaulttimeout", "sys.settrace",
              "/_fork.py:register_at_fork", "/urllib/request.py:install_opener",
              *("/logging/__init__.py:" + name for name in ("addFilter", "addHandler", "setLevel"))}


class LateImport(BaseException):
    """Ends a round. What an import registers elsewhere must not be undone, so it is made between two rounds."""


class Environment(_environ.Variables):
    """Has a made-up value for each secret that only messages get."""

    def __init__(self, changed: Any, defaults: Any, varies: Callable[[str], None]) -> None:
        self.changed, self.defaults = changed, defaults
        self.withheld, self.varies = _environ.names("start.withheld"), varies

    def __getitem__(self, name: bytes) -> Any:
        if name not in self.withheld:
            return super().__getitem__(name)
        self.varies("a secret")
        return b"a"

    def __iter__(self) -> Any:
        if self.withheld:
            self.varies("a secret")
        return super().__iter__()


def callers() -> Iterator[FrameType]:
    frame: FrameType | None = sys._getframe(1)
    while frame and frame.f_code is not Watch.guard.__code__:
        yield frame
        frame = frame.f_back


class Watch:
    def __init__(self, answer: Callable[[], bytes]) -> None:
        self.answer = answer
        self.undo = Undo({})
        self.ran: dict[CodeType, dict[str, Any]] = {}  # with their globals
        self.imported: set[str] = set()
        self.importing = self.has_asked = self.has_written = False
        self.stop: BaseException | None = None  # also if the package has caught it
        self.reads = self.requests = self.size = 0

    def run(self, step: Step, name: str) -> bool:
        """Reports whether the step has run to its end, or to an error that made-up values may well cause."""
        while _rehearsal.has_room():
            self.rehearse(partial(self.guard, step))
            if type(self.stop) is LateImport and len(self.imported) < MAX_IMPORTS:
                self.load(self.stop.args[0])
                if not self.stop:
                    continue
            if self.stop:
                _rehearsal.left_out(name, str(self.stop))
            return not self.stop
        return False

    def repeat(self, step: Step, rounds: int) -> None:
        """Lets Python specialise the code, which it does not under the guard. The guard has seen all that will run."""
        if not self.has_written and self.size < MAX_REPEATED:  # only the guard keeps it from writing
            self.rehearse(step, rounds, self.ran)

    def rehearse(self, step: Step, rounds: int = 1, known: Mapping[CodeType, dict[str, Any]] | None = None) -> None:
        def undone() -> None:  # within the changes of `answered`, or it would put those back too
            self.undo = Undo(self.undo.verdicts)
            self.undo.keep(sys.path)
            self.undo.batches.append(Batch([self.undo.namespace(finalize, vars(finalize))["_registry"]]))
            for code, shared in (known or {}).items():
                self.undo.note(code, shared)
            for _ in range(rounds):
                try:
                    self.attempt(step)
                finally:
                    self.undo.restore()
                    gc.collect(0)  # a finalizer may make a request too
            self.size, self.undo = len(self.undo.seen), Undo(self.undo.verdicts)

        gc.collect(0)  # so that the rounds find only their own garbage
        real = vars(os.environ)["_data"]
        environment = Environment(dict(real.changed), dict(real.defaults), self.varies)
        with warnings.catch_warnings(action="ignore"), redirect_stdout(io.StringIO()), redirect_stderr(io.StringIO()):
            _rehearsal.answered(undone, self.respond, environment)()

    def load(self, module: str) -> None:
        """An import that is stopped leaves nothing, because each message makes it again."""
        def whole() -> None:
            before = set(sys.modules)
            self.attempt(partial(self.guard, partial(import_module, module)))
            if self.stop:
                self.undo.restore()
                for name in filter(_authored.is_installed, sys.modules.keys() - before):
                    parent, _, own = name.rpartition(".")
                    if is_watched({"__name__": name}) and sys.modules.pop(name) and parent in before:
                        vars(sys.modules[parent]).pop(own, None)
            self.undo = Undo(self.undo.verdicts)

        real = vars(os.environ)["_data"]
        self.imported.add(module)
        self.importing = True
        try:
            _rehearsal.answered(whole, self.respond, Environment(real.changed, real.defaults, self.varies))()
        finally:
            self.importing = False

    def attempt(self, step: Step) -> None:
        self.stop, self.reads, self.requests = None, 0, 0
        try:
            step()
        except (Stranger, LateImport):
            pass  # it is in self.stop
        except CannotUndo as e:
            self.stop = Stranger(str(e))
        except MemoryError:
            raise
        except (Exception, SystemExit) as e:
            host.log(_rehearsal.DEBUG, f"a rehearsal has ended early: {e!r}")
        if self.stop:  # its frames would keep the round's objects alive
            self.stop = type(self.stop)(*self.stop.args)

    def guard(self, step: Step) -> None:
        def collected() -> None:
            try:
                step()
            finally:
                if not self.importing:
                    gc.collect(0)

        _rehearsal.monitored(collected, {monitoring.events.PY_START: self.enter, monitoring.events.CALL: self.call})

    def end(self, stop: BaseException) -> None:
        self.undo.verdicts.update((frame.f_code, IMPURE) for frame in callers())
        self.stop = self.stop or stop
        raise stop

    def enter(self, code: CodeType, offset: int) -> Any:
        file, frame = code.co_filename, sys._getframe(1)
        module = str(frame.f_globals.get("__name__"))
        if is_own(file) or (module.startswith(OBSERVERS) and not self.importing):
            if code.co_name not in _rehearsal.QUESTIONS:
                self.end(Stranger(f"it would run {code.co_qualname} of {file}"))
            return None
        if file == "/_files.py" and code.co_name == "open_file":
            return self.check("posix.open" if set(frame.f_locals["mode"]) & set("wax+") else "") and None
        package = module.partition(".")[0]
        is_library = package in sys.stdlib_module_names or package in TYPING
        if code.co_name == "<module>" and file[0] == "/" and (module in adapt or not is_library) and not self.importing:
            if module in self.imported:
                raise ImportError(f"{module} has failed to load", name=module)
            self.end(LateImport(module))
        try:
            if code in self.undo.caches and not self.importing:
                self.undo.note_miss(code, frame.f_locals.values())
            if is_watched(frame.f_globals) and (not self.importing or _authored.is_installed(module)):
                self.undo.note(code, frame.f_globals)
                if not self.importing:
                    self.ran[code] = frame.f_globals
        except CannotUndo as e:
            if not self.importing:  # an import is rarely undone
                self.end(Stranger(str(e)))
        verdict = self.check(f"{file}:{code.co_name}")
        return None if code in self.undo.caches else verdict

    def call(self, code: CodeType, offset: int, function: Any, first: Any) -> Any:
        kind = type(function)
        if kind is MethodDescriptorType:
            owner = function.__objclass__
        elif kind is BuiltinFunctionType:
            owner = function.__self__
        else:
            return monitoring.DISABLE
        if function is host.call_start and first in ("compute", "file"):
            return self.check("posix.write" if first == "file" else "")
        if owner is time and function.__name__.startswith(CLOCKS):
            return self.varies("the clock")
        if isinstance(owner, type(time)):
            module = name = owner.__name__
        else:
            owner = owner if isinstance(owner, type) else type(owner)
            module, name = owner.__module__, function.__qualname__.partition(".")[0].replace("SystemRandom", "Random")
        if _authored.is_installed(module) and module.partition(".")[0] not in STATELESS and owner_is_native(function):
            self.end(Stranger(f"it would run {module}, which is machine code"))
        return self.check(f"{name}.{function.__name__}")

    def check(self, function: str) -> Any:
        if function in WRITING and not self.importing:  # most packages do without their cache on a disk
            self.varies("a file")
            self.has_written = True
            raise OSError(errno.EROFS, "a rehearsal writes no file")
        if function in LASTING or function in (WRITING if self.importing else SETTING_UP):
            self.end(Stranger(f"it would call {function.rpartition(':')[2]}"))
        if function in VARYING:
            return self.varies("the clock" if "date" in function else "random numbers")
        return None if function in SETTING_UP else monitoring.DISABLE

    def varies(self, what: str) -> None:
        """An import would keep such a value for all messages. Python's library may, and what a package.toml lists."""
        frames = list(callers())
        self.reads += 1
        if not self.importing:
            self.undo.verdicts.update((frame.f_code, IMPURE) for frame in frames)
            if self.reads > MAX_READS:
                self.end(Stranger("it waits"))
            return
        section = host.attribute("section.guesthand.shares")
        shares = tuple(section.decode().split("\n")) if isinstance(section, bytes) else ()
        for frame in frames:
            module = str(frame.f_globals.get("__name__"))
            if f"{module}:{frame.f_code.co_qualname}".startswith(shares):
                return
            if frame.f_code.co_name == "<module>" and frame.f_code.co_filename[0] != "<":
                if _authored.is_installed(module):
                    self.end(Stranger(f"the import of {module} reads {what}"))
                return

    def respond(self) -> bytes:
        self.has_asked = True
        self.requests += 1
        self.varies("an answer")
        if self.requests > MAX_REQUESTS:
            self.end(Stranger("it makes too many requests"))
        return self.answer()


def owner_is_native(function: Any) -> bool:
    """A class in Python inherits methods in C from dict, str and others."""
    owner = getattr(function, "__objclass__", None) or function.__self__
    kind = owner if isinstance(owner, type) else type(owner)
    bases = [base for base in kind.__mro__ if function.__name__ in vars(base)]
    return isinstance(owner, type(time)) or bool(bases and _authored.is_installed(bases[-1].__module__))
