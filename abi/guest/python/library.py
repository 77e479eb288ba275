"""Writes Python's library and the time zones as custom sections, and the modules that the interpreter needs to start as
files: library.py LIB ZONES OUT. Run it with the same minor version of Python, because the format of compiled code
depends on it."""

import marshal
import sys
from pathlib import Path

# A handler has no files to install, no terminal, processes, threads or sockets. Some modules are in lib/ instead.
without = {
    "__hello__", "__phello__", "_aix_support", "_android_support", "_apple_support", "_ios_support", "_osx_support",
    "_pydecimal", "_pyrepl", "antigravity", "bdb", "bz2", "cProfile", "cmd", "code", "codeop", "compileall", "ctypes",
    "curses", "dbm", "doctest", "ensurepip", "ftplib", "idlelib", "imaplib", "lzma", "mailbox", "modulefinder",
    "multiprocessing", "nturl2path", "pdb", "pickletools", "poplib", "profile", "pstats", "pty", "py_compile", "pyclbr",
    "pydoc", "pydoc_data", "rlcompleter", "site", "smtplib", "sqlite3", "ssl", "symtable",
    "sysconfig", "tabnanny", "test", "this", "timeit", "tkinter", "trace", "tracemalloc", "tty", "turtle", "turtledemo",
    "venv", "webbrowser", "xmlrpc", "zipapp",
}
frozen = {  # in the interpreter already
    "_collections_abc", "_sitebuiltins", "abc", "codecs", "genericpath", "importlib._bootstrap",
    "importlib._bootstrap_external", "importlib.machinery", "importlib.util", "io", "ntpath", "os", "posixpath", "runpy",
    "stat", "zipimport",
}
first = "encodings", "encodings.aliases", "encodings.utf_8"  # needed before the importer


def main(lib, zones, out):
    Path("frozen").mkdir(exist_ok=True)
    Path("frozen/_importer").write_bytes(compiled(Path(__file__).with_name("importer.py"), "/importer.py"))
    with open(out, "wb") as sections:
        for name, path in modules(Path(lib)):
            file = path.relative_to(lib).as_posix()
            if name in first:
                Path("frozen", name).write_bytes(compiled(path, "/" + file))
            elif name not in frozen:
                package, library = path.name == "__init__.py", 4  # the flags of importer.py
                sections.write(section("py." + name, bytes([package | library]) + compiled(path, "/" + file)))
        for path in sorted(Path(zones).rglob("*")):
            name = path.relative_to(zones).as_posix()
            if path.is_file() and path.read_bytes()[:4] == b"TZif" and not name.startswith(("posix", "right/", "localtime")):
                sections.write(section("tz." + name, path.read_bytes()))


def modules(lib):
    for path in sorted(lib.rglob("*.py")):
        parts = path.relative_to(lib).with_suffix("").parts
        parts = parts[:-1] if parts[-1] == "__init__" else parts
        if parts[0] in without or "test" in parts or "tests" in parts or not all(map(str.isidentifier, parts)):
            continue
        if parts[0] == "encodings" and (b"_multibytecodec" in path.read_bytes() or parts[-1] in ("mbcs", "oem")):
            continue  # Asian codecs are large, and the others are Windows's
        yield ".".join(parts), path


def compiled(path, name):
    return marshal.dumps(compile(path.read_bytes(), name, "exec", dont_inherit=True, optimize=2))


def section(name, data):
    body = leb128(len(name.encode())) + name.encode() + data
    return b"\0" + leb128(len(body)) + body


def leb128(n):
    low, rest = n & 127, n >> 7
    return bytes([low | 128]) + leb128(rest) if rest else bytes([low])


main(*sys.argv[1:])
