"""Uses files in the ways that need permissions or locks. A message is an expression."""

import contextlib
import errno
import fcntl
import os
import pathlib
import pkgutil
import shutil
import signal
import socket
import sqlite3
import ssl
import subprocess
import tarfile
import tempfile
import threading
import time

import guesthand
import vendor

kept = []
early = sqlite3.connect("/out/shop.db") if os.path.exists("/out/shop.db") else None
if "LOCK_AT_START" in os.environ:
    kept.append(open("/out/lock", "a+"))
    fcntl.flock(kept[0], fcntl.LOCK_EX)


def modes(folder):
    """Makes the same files as the handlers in the other languages."""
    os.chdir(folder)
    open("plain", "w").close()
    os.close(os.open("private", os.O_WRONLY | os.O_CREAT, 0o600))
    os.close(os.open("private", os.O_WRONLY | os.O_CREAT, 0o666))
    pathlib.Path("changed").touch()
    os.chmod("changed", 0o751)
    with open("opened", "w") as file:
        os.fchmod(file.fileno(), 0o640)
        assert os.fstat(file.fileno()).st_mode == 0o100640
    os.mkdir("folder", 0o700)
    os.rename(tempfile.mkstemp()[1], "moved")
    os.umask(0)
    open("shared", "w").close()
    os.umask(0o077)
    open("masked", "w").close()
    return " ".join(sorted(f"{entry.name}={entry.stat().st_mode & 0o777:o}" for entry in os.scandir()))


def archived():
    os.umask(0o022)
    os.makedirs("/tmp/site/inner", 0o750)
    pathlib.Path("/tmp/site/inner/page").write_text("hello")
    shutil.copytree("/tmp/site", "/out/site")
    with tarfile.open(shutil.make_archive("/tmp/all", "tar", "/out", "site")) as archive:
        return [oct(member.mode) for member in archive]


def lock(how, path="/out/lock", wait=False):
    """The lock stays until the run ends."""
    kept.append(open(path, "a+"))
    try:
        how(kept[-1], fcntl.LOCK_EX if wait else fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return "busy"
    return "locked"


def waits_for_thread():
    lock(fcntl.flock)
    threading.Thread(target=kept[0].close).start()
    return lock(fcntl.flock, wait=True)


def count(db=None, commit=True):
    db = db or sqlite3.connect("/out/shop.db", timeout=0)
    kept.append(db)
    db.execute("create table if not exists counts(n)")
    db.execute("insert into counts values (1)")
    if commit:
        db.commit()
    return db.execute("select count(*) from counts").fetchone()[0]


def two_readers(path):
    first, second = sqlite3.connect(path, timeout=0), sqlite3.connect(path, timeout=0)
    before = count(first)
    for db in first, second:
        db.executescript("begin; select * from counts")
    first.commit()
    return count(second) - before


def journal_mode():
    os.chmod("/out/shop.db", 0o600)
    count(commit=False)
    return oct(os.stat("/out/shop.db-journal").st_mode)


def error_of(function, *args):
    try:
        function(*args)
    except OSError as e:
        return errno.errorcode[e.errno]


def careless(function):
    """Is a job for another worker that catches every error."""
    guesthand.call("run_strict")
    with contextlib.suppress(Exception):
        function()
    return "done"


def imports_carelessly():
    try:
        import mmap  # noqa: F401
    except Exception:
        pass


def imports_optionally():
    try:
        import mmap  # noqa: F401
    except ImportError:
        pass


def handle(message):
    return str(eval(compile(message.text, "message.py", "eval")))


used = pkgutil, signal, socket, ssl, subprocess, time, vendor  # by the messages
