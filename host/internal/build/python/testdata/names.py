"""Lists the public names of the standard library. With CPython 3.13 on Linux, it prints linux-names.txt. As a handler,
it takes that list as its message, and returns what differs."""

import importlib
import sqlite3  # noqa: F401 (build adds it only for this statement)
import sys
import textwrap
import warnings

# Importing these has effects. posix has the names of os.
SKIPPED = {"antigravity", "idlelib", "posix", "this", "turtledemo"}
SUBMODULES = """collections.abc concurrent.futures email.message email.utils http.client http.cookiejar
importlib.metadata importlib.resources importlib.util logging.config logging.handlers multiprocessing.pool os.path
urllib.parse urllib.request xml.etree.ElementTree""".split()


def public_names(module):
    return [name for name in dir(module) if not name.startswith("_") and type(getattr(module, name)) is not type(sys)]


def print_names():
    for name in sorted({*sys.stdlib_module_names, *SUBMODULES} - SKIPPED):
        try:
            names = [] if name.startswith("_") else public_names(importlib.import_module(name))
        except ImportError:  # it is for another system
            continue
        for line in textwrap.wrap(" ".join(names), 110):
            print(name, line)


def is_refused(value):
    return type(value).__name__ == "Absent" or (type(value) is type(state) and "absent" in vars(value))


def state(module, name):
    if name in vars(module):
        return "refused" if is_refused(getattr(module, name)) else ""
    try:
        value = eval("lambda: module." + name, {"module": module})()  # as a package would write it
    except AttributeError:
        return "missing"
    return "refused" if is_refused(value) else ""


def handle(message):
    """Returns, by module and by state, the names that differ."""
    found = {}
    for line in message.text.splitlines():
        module_name, *names = line.split()
        try:
            module = importlib.import_module(module_name)
        except ImportError:
            found[module_name] = {"refused": ["all"]}
            continue
        for name in names:
            if differs := state(module, name):
                found.setdefault(module_name, {}).setdefault(differs, []).append(name)
    return found


warnings.simplefilter("ignore")
if __name__ == "__main__":
    print_names()
