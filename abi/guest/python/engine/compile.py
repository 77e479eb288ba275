"""Replaces _main in `guesthand build`. Each message is a source file, after a line with its name. The result is a
line with the modules that it imports, and its marshalled code."""

import gc
import marshal
import sys
from opcode import opmap

EXTENDED_ARG, IMPORT_NAME = opmap["EXTENDED_ARG"], opmap["IMPORT_NAME"]


def argument(ops, args, at):
    """Returns the argument of an instruction, and the place of the one before it."""
    first = at
    while ops[first - 1] == EXTENDED_ARG:
        first -= 1
    return int.from_bytes(args[first:at + 1]), first - 1


def imports(code):
    """Yields the full names of the modules that code imports, wherever that is in the source."""
    ops, args, at = code.co_code[::2], code.co_code[1::2], -1
    while (at := ops.find(IMPORT_NAME, at + 1)) >= 0:
        name, before = argument(ops, args, at)
        level, _ = argument(ops, args, argument(ops, args, before)[1])
        if code.co_consts[level] == 0:  # else it is relative
            yield code.co_names[name]
    for constant in code.co_consts:
        if type(constant) is type(code):
            yield from imports(constant)


def translate(file):
    name, _, source = file.partition(b"\n")
    code = compile(source, name.decode(), "exec", dont_inherit=True)
    return " ".join(sorted(set(imports(code)))).encode() + b"\n" + marshal.dumps(code)


def run():
    file = host.payload()
    try:
        host.result_write(translate(file))
    except (SyntaxError, ValueError) as e:
        name = file.partition(b"\n")[0].decode()
        column = f":{e.offset}" if (getattr(e, "offset", None) or 0) > 0 else ""
        host.error_write(f"{type(e).__name__}: {getattr(e, 'msg', e)} at {name}:{getattr(e, 'lineno', 0)}{column}")
        return 12
    return 0


def serve(read, out):
    """Does the same in the author's own Python, which is faster. Each file and each result follows its size. The result
    of a file with an error is empty."""
    from _frozen_importlib_external import MAGIC_NUMBER
    if MAGIC_NUMBER[:2] != (3571).to_bytes(2, "little") or "t" in getattr(sys, "abiflags", ""):
        return  # its code differs from that of CPython 3.13
    while size := read(4):
        try:
            result = translate(read(int.from_bytes(size)))
        except (SyntaxError, ValueError):
            result = b""
        out.write(len(result).to_bytes(4) + result)
        out.flush()


gc.disable()
if __name__ == "__main__":
    serve(sys.stdin.buffer.read, sys.stdout.buffer)
else:
    import _guesthand as host
