"""collect.py FOLDER SOURCE... writes the tests of each source package into a zip file."""
import sys
import tarfile
import zipfile
from pathlib import Path

import cryptography_vectors

MAX_VECTORS = 100_000  # bytes; the larger files would take an hour

folder = Path(sys.argv[1])
folder.mkdir()
for source in map(Path, sys.argv[2:]):
    library = source.name.partition("-")[0]
    with tarfile.open(source) as files, zipfile.ZipFile(folder / f"{library}.zip", "w", zipfile.ZIP_DEFLATED) as out:
        for file in files:
            name = file.name.partition("/")[2].replace("src/lxml/", "src/suite/")
            if file.isfile() and ("/tests/" in file.name or (name.startswith("doc/") and name.endswith(".txt"))):
                out.writestr(name, files.extractfile(file).read())
        if library == "cryptography":
            vectors = Path(cryptography_vectors.__file__).parent
            for path in vectors.rglob("*"):
                if path.is_file() and path.stat().st_size <= MAX_VECTORS:
                    out.write(path, path.relative_to(vectors.parent))
