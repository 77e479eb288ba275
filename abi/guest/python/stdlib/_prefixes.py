"""A reused instance may make its ids from a counter, and a time or a number of `random` that its top level has taken.
Instances from one image would repeat these ids. So with instances = "reuse", such values count as draws."""

import gc
import sys
import time
from collections.abc import Callable
from typing import Any

import _draws
import _guesthand as host
from _importer import adapt

# With how many arguments a function reads the clock.
CLOCKS = {"time": 0, "time_ns": 0, "clock_gettime": 1, "clock_gettime_ns": 1, "gmtime": 0, "localtime": 0, "ctime": 0,
          "asctime": 0, "strftime": 1}


class Watched:
    """Stands for a built-in function. Like that, it does not become a method if a class keeps it."""

    def __init__(self, function: Callable[..., Any], most: int = sys.maxsize) -> None:
        self.function, self.most = function, most
        self.__name__, self.__qualname__ = function.__name__, function.__qualname__
        self.__module__ = getattr(function, "__module__", None) or "random"

    def __call__(self, /, *arguments: Any, **named: Any) -> Any:
        if _draws.starting and len(arguments) <= self.most:
            caller = sys._getframe(1)
            # The standard library reads the clock for logs and time limits.
            if caller.f_globals.get("__name__") in ("random", "uuid") or not _draws.is_platform(caller):
                _draws.sites[_draws.find_site()] = None
        return self.function(*arguments, **named)

    def __reduce__(self) -> str:
        return self.__name__


def adapt_random(random: Any) -> None:
    _draws.adapt_random(random)
    for name in "random", "getrandbits":  # all other functions call these
        vars(random)[name] = vars(random._inst)[name] = Watched(getattr(random, name))


def watch_datetime() -> None:
    methods = gc.get_referents(vars(__import__("_datetime").datetime))[0]  # the type is in C, so setattr refuses
    for name in "now", "utcnow":
        methods[name] = classmethod(Watched(methods[name]))
    sys._clear_type_cache()


def watch() -> None:
    for name, most in CLOCKS.items():
        if hasattr(time, name):
            setattr(time, name, Watched(getattr(time, name), most))
    watch_datetime()
    adapt["random"] = adapt_random
    host.attribute("start.watched")
