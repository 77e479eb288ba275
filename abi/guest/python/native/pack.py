"""Packs library.so like a wheel, and collects the licences: pack.py FOLDER MODULE PKG-INFO WHEEL PACKAGE LICENSE...
WHEEL is a package that fits only this version, and PACKAGE the part in Python. Both may be empty."""

import json
import re
import sys
import tomllib
from collections.abc import Iterator
from email import message_from_bytes
from pathlib import Path, PurePosixPath
from zipfile import ZIP_DEFLATED, ZipFile, ZipInfo

SUFFIX = ".cpython-313-wasm32-wasi.so"
UNUSED = {".c", ".h", ".original", ".pxd", ".pxi", ".pyc", ".pyi", ".pyx", ".typed"}


def main(folder: str, module: str, info: str, wheel: str, package: str, *licenses: str) -> None:
    metadata = Path(info).read_bytes()
    fields = message_from_bytes(metadata)
    name = f"{fields['Name'].replace('-', '_')}-{fields['Version']}"
    files = {module.replace(".", "/") + SUFFIX: Path("library.so").read_bytes(), f"{name}.dist-info/METADATA": metadata}
    if package:
        for path in filter(Path.is_file, Path(package).rglob("*")):
            files[f"{module.partition('.')[0]}/{path.relative_to(package)}"] = path.read_bytes()
    if wheel:
        with ZipFile(wheel) as other:
            files |= {file: other.read(file) for file in other.namelist()}
    write(Path(folder, name + ".zip"), files)

    texts = [(f"{Path(file).parent.name}/{Path(file).name}", Path(file).read_bytes()) for file in licenses]
    texts += [(file, data) for file, data in files.items() if ".dist-info/licenses/" in file]
    Path(folder, "LICENSES").write_text(joined([*texts, *crate_licenses()]))


def write(path: Path, files: dict[str, bytes]) -> None:
    with ZipFile(path, "w") as archive:
        for name, data in sorted(files.items()):
            file = PurePosixPath(name)
            if file.name == "METADATA":
                data = data.partition(b"\n\n")[0] + b"\n"  # a long text follows
            elif ".dist-info/" in name or file.suffix in UNUSED or "tests" in file.parts:
                continue
            archive.writestr(ZipInfo(name), data, ZIP_DEFLATED, 9)


def crate_licenses() -> Iterator[tuple[str, bytes]]:
    """Yields those of the crates that cargo has fetched and compiled for WebAssembly."""
    log = Path("crates.json")
    events = map(json.loads, log.read_text().splitlines() if log.exists() else [])
    manifests = {Path(e["manifest_path"]) for e in events
                 if "wasm32-wasip1" in str(e.get("filenames")) and e["package_id"].startswith("registry+")}
    if manifests:
        yield "Rust's standard library", b"Copyright (c) The Rust Project Contributors. MIT OR Apache-2.0\n"
    for manifest in sorted(manifests):
        crate = manifest.parent
        found = [f for f in sorted(crate.iterdir())
                 if re.match("licen[cs]e|copying|notice", f.name, re.I) and f.is_file()]
        for file in found:
            yield f"{crate.name}/{file.name}", file.read_bytes()
        if not found:
            yield crate.name, tomllib.loads(manifest.read_text())["package"]["license"].encode()


def joined(texts: list[tuple[str, bytes]]) -> str:
    """Has each text once, below the names of all that share it."""
    groups: dict[bytes, tuple[list[str], str]] = {}
    for name, text in texts:
        groups.setdefault(b"".join(text.split()), ([], text.decode(errors="replace")))[0].append(name)
    return "\n".join("\n".join([*names, "-----", "", text.replace("\r", "")]) for names, text in groups.values())


if __name__ == "__main__":
    main(*sys.argv[1:])
