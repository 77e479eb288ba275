"""Shows the data files of packages, which are sections of the module, as files that can only be read. The time zones are
files too. The host serves /tmp."""

import builtins
import io
import os
import sys

import _environ
import _guesthand as host
from _importer import Importer, adapt

zones = "/usr/share/zoneinfo/"


def index():
    """Returns the size of each file, and the names in each folder."""
    sizes, folders = {}, {"/": set()}
    lines = host.attribute("section.files")
    for line in lines.decode().splitlines() if isinstance(lines, bytes) else ():
        size, path = line.split(" ", 1)
        sizes[path] = int(size)
        while path != "/":
            path, name = os.path.split(path)
            folders.setdefault(path, set()).add(name)
    return sizes, folders


sizes, folders = index()


def find(path, dir_fd=None):
    """Returns the absolute path as text, or None if only the host can know it."""
    return None if isinstance(path, int) or dir_fd is not None or not os.fspath(path) else os.path.abspath(os.fsdecode(path))


def read(path):
    name = "tz." + path.removeprefix(zones) if path.startswith(zones) else "file." + path
    data = host.attribute("section." + name)
    return data if isinstance(data, bytes) else None


def open_file(file, mode="r", buffering=-1, encoding=None, errors=None, newline=None, closefd=True, opener=None):
    path = find(file)
    writes = set(mode) & set("wax+")
    if path == os.devnull:
        from _null import Null
        return Null() if "b" in mode else io.TextIOWrapper(Null(), encoding or "utf-8", errors, newline)
    if writes and path and not opener and not (path + "/").startswith("/tmp/"):
        import errno
        raise OSError(errno.EROFS, "Read-only file system, a handler can write only in /tmp", os.fspath(file))
    data = read(path) if path and not writes else None
    if data is None:
        return real_open(file, mode, buffering, encoding, errors, newline, closefd, opener)
    opened = io.BytesIO(data)
    opened.name = file
    return opened if "b" in mode else io.TextIOWrapper(opened, encoding or "utf-8", errors, newline)


def stat(path, **named):
    name = find(path, named.get("dir_fd"))
    if name in folders:
        return os.stat_result((0o40555, 0, 0, 1, 0, 0, 0, 0, 0, 0))
    size = sizes.get(name)
    if name and name.startswith(zones):
        size = len(read(name) or "") or None
    return real_stat(path, **named) if size is None else os.stat_result((0o100444, 0, 0, 1, 0, 0, size, 0, 0, 0))


def listdir(path="."):
    names = folders.get(find(path))
    return real_listdir(path) if names is None else sorted(names)


def adapt_tempfile(tempfile):
    """Real random numbers at the top level would cost the handler its image."""
    seed = host.attribute("start.seed")
    tempfile.tempdir = "/tmp"
    if isinstance(seed, bytes):
        at_start, later = tempfile._Random(seed), tempfile._RandomNameSequence.rng.fget
        tempfile._RandomNameSequence.rng = property(
            lambda self: at_start if isinstance(host.attribute("start.withheld"), bytes) else later(self))


class Resources:
    """Connects importlib.resources to the files of a package."""

    def __init__(self, package):
        self.package = package

    def files(self):
        from pathlib import Path
        return Path("/", *self.package.split("."))


_environ.install()
real_open, real_stat, real_listdir = open, os.stat, os.listdir
builtins.open = io.open = open_file
os.stat = os.lstat = stat
os.listdir = listdir
adapt["tempfile"] = adapt_tempfile
Importer.get_data = lambda self, path: open_file(path, "rb").read()
Importer.get_resource_reader = lambda self, package: Resources(package)
sys.path.append("/")  # where importlib.metadata looks for the versions of packages
