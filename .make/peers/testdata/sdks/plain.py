"""python plain.py FILE PAYLOAD RESULT calls a handler until it is stopped."""

import runpy
import sys
from types import SimpleNamespace

file, payload, want = sys.argv[1:]
handle = runpy.run_path(file)["handle"]
while (got := handle(SimpleNamespace(text=payload))) == want:
    pass
sys.exit(f"ERROR: the result is {got!r}")
