"""Does what its payload names. main.go and handler.mjs do the same."""

import os
import shutil
import tempfile
import zipfile
from pathlib import Path

seen = os.environ["REGION"] + " " + os.getenv("KEY", "")
os.environ.setdefault("KEY", "default")
notes = Path(tempfile.mkdtemp(), "notes")
log = notes.open("wb", buffering=0)
log.write(b"start")


def top():
    return seen


def environment():
    return " ".join(sorted(f"{name}={value}" for name, value in os.environ.copy().items()))


def leave():
    log.write(b" message")
    open("/tmp/left", "x").close()
    return notes.read_text()


def fill():
    part = bytes(1 << 20)
    with tempfile.TemporaryFile() as file:
        while True:
            file.write(part)


def outside():
    open("report.csv", "w")


def files():
    with tempfile.TemporaryDirectory() as folder:
        os.chdir(folder)
        os.makedirs("x/y")
        Path("x/y/ä.txt").write_text("hé")
        os.chmod("x/y/ä.txt", 0o600)
        shutil.copytree("x", "copy")
        shutil.move("copy", "z")
        os.chdir("/")
        with zipfile.ZipFile(shutil.make_archive(f"{folder}/all", "zip", f"{folder}/z")) as archive:
            assert archive.read("y/ä.txt").decode() == "hé"
        assert len(list(Path(folder).resolve().rglob("*.txt"))) == 2
        assert os.access(folder, os.W_OK)
        with tempfile.NamedTemporaryFile("w+") as file, open(os.devnull, "w") as null:
            print("abc", file=null)
            print("abc", file=file, flush=True)
            file.seek(1)
            assert (file.read(), os.path.getsize(file.name)) == ("bc\n", 4)
        assert not os.path.exists(file.name)
    return os.path.exists(folder)


def handle(message):
    return globals()[message.text]()
