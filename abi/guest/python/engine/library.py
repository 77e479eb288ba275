"""Writes Python's library and the time zones as custom sections, and the modules that the interpreter needs to start as
files: library.py LIB ZONES OUT. Run it with the same minor version of Python, because the format of compiled code
depends on it."""

import marshal
import sys
import zlib
from pathlib import Path

# These need a screen, an installation or a part in C that the interpreter lacks. ssl is in lib/ instead.
without = {
    "__hello__", "__phello__", "antigravity", "ctypes", "curses", "ensurepip", "idlelib", "ssl", "test", "tkinter",
    "turtle", "turtledemo",
}
frozen = {  # in the interpreter already
    "_collections_abc", "_sitebuiltins", "abc", "codecs", "genericpath", "importlib._bootstrap",
    "importlib._bootstrap_external", "importlib.machinery", "importlib.util", "io", "ntpath", "os", "posixpath", "runpy",
    "site", "stat", "zipimport",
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
                sections.write(module_section(name, path, file))
        sections.writelines(zone_sections(Path(zones), "/usr/share/zoneinfo"))


def module_section(name, path, file):
    package, library, deflated = path.name == "__init__.py", 4, 16  # the flags of importer.py
    return section("py." + name, bytes([package | library | deflated]) + zlib.compress(compiled(path, "/" + file), 9))


def zone_sections(folder, name):
    """Yields a folder with its files, in the form that lib/_files.py reads."""
    listing = ""
    for path in sorted(folder.iterdir()):
        if path.name in ("posix", "posixrules", "right", "localtime"):
            continue
        if path.is_dir():
            listing += f"\0{path.name}/"
            yield from zone_sections(path, f"{name}/{path.name}")
        elif (data := path.read_bytes()).startswith(b"TZif"):
            listing += f"\0{path.name}/{len(data)}"
            yield section(f"file.{name}/{path.name}", data)
    yield section("folder." + name, listing.encode())


def modules(lib):
    for path in sorted(lib.rglob("*.py")):
        parts = path.relative_to(lib).with_suffix("").parts
        parts = parts[:-1] if parts[-1] == "__init__" else parts
        if parts[0] in without or "test" in parts or "tests" in parts or not all(map(str.isidentifier, parts)):
            continue
        yield ".".join(parts), path


def compiled(path, name):
    return marshal.dumps(compile(path.read_bytes(), name, "exec", dont_inherit=True))


def section(name, data):
    body = leb128(len(name.encode())) + name.encode() + data
    return b"\0" + leb128(len(body)) + body


def leb128(n):
    low, rest = n & 127, n >> 7
    return bytes([low | 128]) + leb128(rest) if rest else bytes([low])


if __name__ == "__main__":
    main(*sys.argv[1:])
