"""Does at the start what Python's library puts off until its first use, whichever package uses it. Other late imports
stay late, because a module's top level may need a secret or the database."""

import codecs
import re
import sys
import warnings
from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from itertools import islice
from types import CodeType
from typing import Any

import _authored
import _guesthand as host
import _rehearsal
from _bytecode import ATTRIBUTE, IMPORT, NAME, words
from _importer import LIBRARY

MAX_PATTERNS = 160  # re remembers 512
MAX_PATTERN = 1000  # characters

MATCHERS = {"compile", "findall", "finditer", "fullmatch", "match", "search", "split", "sub", "subn"}

# A package's late import of one of these is made early. Their others are mostly for tests and command lines.
SMALL = set("""base64 calendar copy csv datetime decimal fnmatch gzip hashlib heapq hmac html ipaddress locale mimetypes
netrc platform secrets string struct textwrap traceback unicodedata urllib.parse uuid zlib""".split())
WITH_EFFECT = {"antigravity", "rlcompleter", "site", "this"}

# What the library imports when the author uses a name.
IMPORTED_BY = {
    "strptime": "_strptime", "ThreadPoolExecutor": "concurrent.futures.thread", "ZipFile": "encodings.cp437",
    "most_common": "heapq", "print_exc": "ast", "format_exc": "ast",
}


def prepare() -> None:
    for name in late_imports():
        load(name)
    for name in _authored.strings(_authored.naming("encode", "decode", "open", "read_text", "TextIOWrapper")):
        name = name.lower().replace("-", "_")
        if is_library("encodings." + sys.modules["encodings.aliases"].aliases.get(name, name)):
            with suppress(LookupError):  # it is for another system
                codecs.lookup(name)
    if "_strptime" in sys.modules:
        for form in _authored.strings(_authored.naming("strptime")):
            if "%" in form:
                with suppress(ValueError, re.error):  # the format is compiled before the text fails to match
                    strictly(sys.modules["_strptime"]._strptime, "", form)
    if "asyncio" in sys.modules and _authored.naming("asyncio"):
        __import__("guesthand._loop")
    if "email.message" in sys.modules and _authored.naming("EmailMessage", "MIMEText", "send_mail", "send_message"):
        _rehearsal.rehearse(write_mail, rounds=2)
    if "urllib.request" in sys.modules and _authored.naming("urlopen", "build_opener"):
        list_handlers_once(sys.modules["urllib.request"])
        _rehearsal.rehearse(_rehearsal.answered(open_url))
    compile_patterns()


def is_library(name: str) -> bool:
    """A module of the author can have the name of a standard one."""
    section = host.attribute("section.py." + name) if name.isascii() and len(name) < 64 else None
    return name in sys.builtin_module_names or (isinstance(section, bytes) and bool(section[0] & LIBRARY))


def load(name: str) -> None:
    if name not in sys.modules and name not in WITH_EFFECT and is_library(name):
        _rehearsal.guess(partial(strictly, __import__, name))


def strictly(function: Any, *args: Any) -> None:
    """Gives up a call that warns, so that the message gets the warning."""
    with warnings.catch_warnings(action="error"), suppress(Warning):
        function(*args)


def late_imports() -> Iterator[str]:
    yield from (module for name, module in IMPORTED_BY.items() if _authored.naming(name))
    for code, _ in _authored.functions():
        yield from imports(code, {name for name in code.co_names if name.partition(".")[0] in sys.stdlib_module_names})
    missing = SMALL - sys.modules.keys()
    for function in _authored.all_functions():
        if not missing.isdisjoint(function.__code__.co_names) and is_installed(function.__code__):
            yield from imports(function.__code__, missing)


def is_installed(code: CodeType) -> bool:
    top = code.co_filename[1:].partition("/")[0].removesuffix(".py")
    return not code.co_filename.startswith(("<", "/_", "/guesthand/")) and top not in sys.stdlib_module_names


def imports(code: CodeType, among: set[str]) -> list[str]:
    if all(name in sys.modules for name in among):
        return []
    return [name for kind, name in words(code) if kind == IMPORT and name in among]


def compile_patterns() -> None:
    """Fills the cache of re, with the author's patterns first."""
    others = [(f.__code__, f.__globals__) for f in _authored.all_functions() if "re" in f.__code__.co_names]
    functions = {id(function[0]): function for function in _authored.naming("re") + others}
    found = (pattern for function in functions.values() for pattern in patterns(*function))
    for pattern, flags in islice(found, MAX_PATTERNS):
        if len(pattern) <= MAX_PATTERN and not flags & re.DEBUG:
            with suppress(re.error, ValueError, OverflowError):  # it may be only the first part of a pattern
                strictly(re.compile, pattern, flags)


def patterns(code: CodeType, shared: dict[str, Any]) -> list[tuple[Any, int]]:
    """Returns the constant patterns in calls like re.sub, each with the flags that follow it."""
    found: list[tuple[Any, int]] = []
    loaded = list(words(code))
    for owner, (kind, name), argument in zip(loaded, loaded[1:], loaded[2:], strict=False):
        if owner != (NAME, "re") or kind != ATTRIBUTE:
            continue
        if name in MATCHERS:
            found.append((_authored.text(*argument, shared), 0))
        elif found and name in re.RegexFlag.__members__:
            pattern, flags = found.pop()
            found.append((pattern, flags | re.RegexFlag[name]))
    return [(pattern, flags) for pattern, flags in found if pattern]


def write_mail() -> None:
    from email.message import EmailMessage
    mail = EmailMessage()
    mail["To"] = "A <a@example.com>"
    mail["Subject"] = "ä"
    mail.set_content("ä")
    mail.as_bytes()
    __import__("email.parser")


def list_handlers_once(request: Any) -> None:
    """Each opener searches dir() of its ten handlers for methods like http_open, which is slower than a request."""
    classes = [c for c in vars(request).values() if isinstance(c, type) and issubclass(c, request.BaseHandler)]
    known = {c: (sizes(c), [name for name in dir(c) if not name.startswith("_")]) for c in classes}

    def names(handler: object) -> list[str]:
        then, listed = known.get(type(handler), (None, []))
        return sorted({*listed, *vars(handler)}) if then == sizes(type(handler)) else dir(handler)

    request.dir = names  # the module's only use of dir is in OpenerDirector.add_handler


def sizes(c: type) -> list[int]:
    """Changes when the class gets another method."""
    return [len(vars(base)) for base in c.__mro__]


def open_url() -> None:
    from urllib.request import build_opener
    with build_opener().open(_rehearsal.URL, b"{}", timeout=1) as response:
        response.read()
