"""Shows the data files of packages, which are sections of the module, as files that can only be read. The time zones are
files too. The host serves /tmp."""

import builtins
import errno
import io
import os
import sys

import _disk
import _environ
import _folders
import _guesthand as host
import _modes
from _importer import Importer, adapt


def listing(path):
    """Returns the entries of a folder, or None. Each is a zero, the name, a slash and, for a file, the size."""
    found = path and not _folders.has(path) and host.attribute(os.fsencode("section.folder." + path))
    return os.fsdecode(found) if isinstance(found, bytes) else None


def packed_stat(path):
    """Returns the status of a file or folder of the module, or None."""
    if not path or _folders.has(path):
        return None
    if listing(path) is not None:
        mode, size = 0o40755, 0
    else:
        folder, _, name = path.rpartition("/")
        _, found, rest = (listing(folder or "/") or "").partition(f"\0{name}/")
        if not found:
            return None
        mode, size = 0o100644, int(rest.partition("\0")[0])
    time = 315619200  # zipfile refuses times before 1980
    user = _modes.USER
    return os.stat_result((mode, hash(path) & 0xFFFFFFFF, 0, 1, user, user, size, *[time] * 6, *[time * 10**9] * 3))


def find(path, dir_fd=None):
    """Returns the absolute path as text, or None if only the host can know it."""
    if isinstance(path, int) or dir_fd is not None or not os.fspath(path):
        return None
    return "/" + os.path.abspath(os.fsdecode(path)).lstrip("/")  # abspath keeps two slashes at the start


def read(path):
    data = host.attribute(os.fsencode("section.file." + path))
    if isinstance(data, bytes):
        return data
    if isinstance(why := host.attribute(os.fsencode("section.omitted.file." + path)), bytes):
        raise RuntimeError(why.decode())  # callers take an OSError for a file that does not exist
    if path.endswith(".py") and packed_stat(path):
        raise OSError(f"cannot read {path}: a handler has only the compiled form of Python's files")


def open_file(file, mode="r", buffering=-1, encoding=None, errors=None, newline=None, closefd=True, opener=None):
    path = find(file)
    writes = set(mode) & set("wax+")
    if path == os.devnull:
        from _null import Null
        return Null() if "b" in mode else io.TextIOWrapper(Null(), encoding or "utf-8", errors, newline)
    if writes and path and not opener and _disk.is_outside(path):
        _disk.refuse("write", os.fspath(file), fatal=False)  # it may be a cache
    if writes and _folders.granted and (_folders.has(path) or isinstance(file, int) and file > 2):
        return _folders.open_to_write(file, mode, buffering, encoding, errors, newline, closefd, opener)
    data = read(path) if path and not writes and not _folders.has(path) else None
    if data is None:
        if not writes and listing(path) is not None:
            raise OSError(errno.EISDIR, os.strerror(errno.EISDIR), os.fspath(file))
        _disk.missed(path)
        return real_open(file, mode, buffering, encoding, errors, newline, closefd, opener)
    opened = io.BytesIO(data)
    opened.name = file
    return opened if "b" in mode else io.TextIOWrapper(opened, encoding or "utf-8", errors, newline)


def stat(path, **named):
    return look_up(find(path, named.get("dir_fd"))) or _modes.with_mode(real_stat(path, **named), path, **named)


def lstat(path, **named):
    return stat(path, follow_symlinks=False, **named)


def look_up(path):
    return packed_stat(path) or _disk.missed(path)


def is_executable(path, dir_fd):
    try:
        return stat(path, dir_fd=dir_fd).st_mode & 0o111
    except OSError:
        return False


def check_folder(path, folder):
    """Takes a path that is not a folder of the module."""
    if look_up(folder):
        raise OSError(errno.ENOTDIR, os.strerror(errno.ENOTDIR), os.fspath(path))


def access(path, mode, **named):
    if mode & os.X_OK and not is_executable(path, named.get("dir_fd")):
        return False
    if mode & os.W_OK and _folders.is_read_only(find(path, named.get("dir_fd"))):
        return False
    return not mode & os.W_OK if look_up(find(path, named.get("dir_fd"))) else real_access(path, mode, **named)


def listdir(path=None):
    folder = find("." if path is None else path)
    entries = listing(folder)
    if entries is None:
        check_folder(path, folder)
        return real_listdir(path)
    names = [entry.partition("/")[0] for entry in entries.split("\0")[1:]]
    return list(map(os.fsencode, names)) if isinstance(path, bytes) else names


def scandir(path=None):
    path = "." if path is None else path
    if isinstance(path, int):
        return Entries(lambda name: EntryAt(path, name), real_listdir(path))
    if listing(find(path)) is None:
        check_folder(path, find(path))
        return real_scandir(path)
    return Entries(lambda name: Entry(path, name), listdir(path))


class Entries(map):
    def __enter__(self):
        return self

    def close(self, *error):
        pass

    __exit__ = close


class Entry:
    """Like os.DirEntry."""

    def __init__(self, folder, name):
        self.name, self.path = name, os.path.join(folder, name)

    def __fspath__(self):
        return self.path

    def stat(self, follow_symlinks=True):
        return stat(self.path)

    def is_dir(self, follow_symlinks=True):
        return listing(find(self.path)) is not None

    def is_file(self, follow_symlinks=True):
        return not self.is_dir()

    def is_symlink(self):
        return False

    is_junction = is_symlink

    def inode(self):
        return self.stat(follow_symlinks=False).st_ino


class EntryAt(Entry):
    """An entry of a folder that is known only by its descriptor. os.DirEntry would not tell us that descriptor."""

    def __init__(self, fd, name):
        self.fd, self.name, self.path = fd, name, name

    def stat(self, follow_symlinks=True):
        return stat(self.name, dir_fd=self.fd, follow_symlinks=follow_symlinks)

    def has_type(self, bits, follow_symlinks):
        try:
            return self.stat(follow_symlinks).st_mode & 0o170000 == bits
        except FileNotFoundError:
            return False

    def is_dir(self, follow_symlinks=True):
        return self.has_type(0o40000, follow_symlinks)

    def is_file(self, follow_symlinks=True):
        return self.has_type(0o100000, follow_symlinks)

    def is_symlink(self):
        return self.has_type(0o120000, False)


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
        return Path(Importer().find_spec(self.package).origin).parent


_environ.install()
real_open, real_stat, real_listdir = open, os.stat, os.listdir
real_access, real_scandir = os.access, os.scandir
builtins.open = io.open = open_file
os.stat, os.lstat = stat, lstat
os.access, os.listdir, os.scandir = access, listdir, scandir
for name, verb in {"remove": "delete", "unlink": "delete", "rmdir": "delete", "rename": "move", "replace": "move"}.items():
    setattr(os, name, _disk.guard(verb, getattr(os, name), find))
adapt["tempfile"] = adapt_tempfile
Importer.get_data = lambda self, path: open_file(path, "rb").read()
Importer.get_resource_reader = lambda self, package: Resources(package)
sys.path.append("/")  # where importlib.metadata looks for the versions of packages
