"""Adapts the parts of the standard library that expect an installation, an operating system or threads."""

import os
import sys
import time
from collections.abc import Callable
from typing import Any

import _guesthand as host
import _names
import _threads
from _importer import LIBRARY, Importer, adapt

# Why a handler lacks a standard module.
absent = {name: why for why, names in {
    "a handler cannot load machine code": "ctypes _ctypes",
    "a handler has no terminal or screen": "curses pty readline termios tty tkinter turtle turtledemo idlelib",
    "a handler has no other processes": "_multiprocessing _posixshmem _posixsubprocess",
    "a handler has one interpreter": "_interpchannels _interpqueues _interpreters",
    "a handler has no operating system to ask": "grp mmap pwd resource syslog",
    "a handler cannot install packages": "ensurepip",
}.items() for name in names.split()}
removed = """aifc asynchat asyncore audioop cgi cgitb chunk crypt distutils imghdr imp lib2to3 mailcap nis nntplib pipes
smtpd sndhdr spwd sunau telnetlib uu xdrlib""".split()

bootstrap: Any = sys.modules["_frozen_importlib"]
find_and_load = bootstrap._find_and_load_unlocked


def load(name: str, import_: Any) -> Any:
    """Unlike a finder, it can return a module without leaving it in sys.modules for the next importer."""
    if why := absent.get(name.partition(".")[0]):
        section = host.attribute("section.py." + name)
        if not isinstance(section, bytes) or section[0] & LIBRARY:  # else the author has written one
            return __import__("_absent").load(name, why)
    if name == "fcntl" and not isinstance(host.attribute("section.py.fcntl"), bytes):  # else the author has written one
        return sys.modules.setdefault(name, __import__("_fcntl"))
    try:
        module = find_and_load(name, import_)
    except Exception as e:
        if "_foreign" in sys.modules and (stand_in := sys.modules["_foreign"].stand_in(name, e)):
            return stand_in
        if isinstance(e, ModuleNotFoundError):
            explain(name, e)
        raise
    if name in adapt and name in sys.builtin_module_names:  # the Importer adapts the others
        adapt[name](module)
    if name in _names.MODULES:
        _names.install(name, module)
    return module


def explain(name: str, e: ModuleNotFoundError) -> None:
    if name == "_sqlite3":
        e.msg = "sqlite3 is not in this module: build adds it if a file has the statement import sqlite3"
    elif e.name == name and name in sys.stdlib_module_names:  # nobody should look for a package of this name
        e.msg = f"{name} is not available: this part of Python's library is for other systems"
    elif e.name == name and name in removed:
        e.msg = f"{name} is not available: handlers run on Python 3.13, whose library no longer has it"


class Folder:
    """Lets pkgutil list the modules of a package, as the search for plug-ins and migrations does."""

    def __init__(self, path: str) -> None:
        self.path = os.path.normpath(path).replace("//", "/")
        if not self.path.startswith("/") or (self.path + "/").startswith("/tmp/"):
            raise ImportError(f"{path} is not a folder of the module")

    def find_spec(self, name: str, target: object = None) -> Any:
        packed = os.path.join(self.path, name.rpartition(".")[2])[1:].replace("/", ".")
        spec = Importer().find_spec(packed)
        if spec:
            spec.name = name
        return spec

    def iter_modules(self, prefix: str = "") -> list[tuple[str, bool]]:
        try:
            names = [name for name in os.listdir(self.path) if "." not in name.removesuffix(".py")]
        except (FileNotFoundError, NotADirectoryError):  # as in CPython, a missing folder has no modules
            return []
        return [(prefix + name.removesuffix(".py"), not name.endswith(".py")) for name in names
                if name.endswith(".py") and name != "__init__.py" or os.path.isfile(f"{self.path}/{name}/__init__.py")]


def adapt_sysconfig(sysconfig: Any) -> None:
    sysconfig._init_posix = lambda variables: variables.update(
        TZPATH="/usr/share/zoneinfo", SIZEOF_VOID_P=4, WITH_DOC_STRINGS=1, Py_DEBUG=0, Py_GIL_DISABLED=0)
    sysconfig.get_platform = lambda: "wasi-wasm32"


def expanduser(path: Any, real: Callable[[Any], Any] = os.path.expanduser) -> Any:
    """Without the variable HOME, the home is /tmp. Many packages look for their settings there."""
    path = os.fspath(path)
    if os.fsdecode(path[:2]) not in ("~", "~/") or "HOME" in os.environ:
        return real(path)
    return ("/tmp" if isinstance(path, str) else b"/tmp") + path[1:]


def later(module: str, function: str) -> Callable[..., Any]:
    """Returns a function whose module is imported at the first call."""
    return lambda *args, **named: getattr(__import__(module), function)(*args, **named)


def no_debugger(*args: object, **named: object) -> None:
    """Takes the place of a prompt that would get no input. The run goes on."""
    caller = sys._getframe(1)
    host.log(4, f"the breakpoint at {caller.f_code.co_filename}:{caller.f_lineno} does not stop in the sandbox; "
                "put the message into payloads, and run its unit test: python3 -m unittest -k NAME")


def adapt_pdb(pdb: Any) -> None:
    pdb.set_trace = no_debugger


def install() -> None:
    # By this name, warnings and tracebacks skip the function like the rest of the import system.
    load.__code__ = load.__code__.replace(co_filename=find_and_load.__code__.co_filename)
    bootstrap._find_and_load_unlocked = load
    sys.breakpointhook = no_debugger
    sys.path_hooks.insert(0, Folder)
    sys.path_importer_cache.clear()
    adapt.update({
        "sysconfig": adapt_sysconfig,
        "binascii": later("_compute", "adapt_binascii"),
        "hashlib": later("_hashes", "adapt"),
        "zlib": later("_deflate", "adapt_zlib"),
        "gzip": later("_deflate", "adapt_gzip"),
        "threading": _threads.adapt_threading,
        "subprocess": later("_refusals", "adapt_subprocess"),
        "pdb": adapt_pdb,
        "queue": _threads.adapt_queue,
        "concurrent.futures.thread": later("_executors", "adapt"),
        "concurrent.futures.process": later("_processes", "adapt_executor"),
        "multiprocessing.context": later("_processes", "adapt_context"),
        "multiprocessing.pool": later("_processes", "adapt_pool"),
    })
    if isinstance(host.attribute("section.py._machine_code"), bytes):
        __import__("_foreign").install()
    vars(os.path)["expanduser"] = expanduser
    for name in "system", "execl", "execle", "execlp", "execlpe", "execvp", "execvpe":
        vars(os)[name] = later("_refusals", "process")
    vars(os).update(link=later("_refusals", "link"), symlink=later("_refusals", "link"))
    vars(os)["dup"] = later("_refusals", "duplicate")
    vars(sys.modules["builtins"]).update(exit=sys.exit, quit=sys.exit)  # the module site would add them
    for name in _names.MODULES & sys.modules.keys():
        _names.install(name, sys.modules[name])
    time.tzset = later("_localtime", "tzset")
    if isinstance(host.attribute("config.TZ"), bytes):
        time.tzset()
