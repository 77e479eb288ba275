"""Is an installed package that uses what a handler lacks."""

import fcntl
import os
import subprocess
from os import fork  # noqa: F401
from time import thread_time_ns  # noqa: F401


def asks():
    return hasattr(os, "fork"), hasattr(os, "getloadavg"), getattr(os, "O_TMPFILE", None)


def tries():
    try:
        return os.getloadavg()
    except AttributeError:
        return None


def does_without():
    try:
        return os.statvfs("/")
    except OSError:
        return None


def converts():
    try:
        subprocess.run(["convert"])
    except OSError:
        raise RuntimeError("the conversion failed") from None


def saves():
    with open("/tmp/saved", "w") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
