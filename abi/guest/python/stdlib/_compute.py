"""Lets the host compute. abi/COMPUTE.md has its functions. For little data, CPython's own code is faster."""

from collections.abc import Callable
from typing import Any

import _guesthand as host

LARGE = 2048


def compute(request: str, body: Any = b"") -> bytes:
    call = host.call_start("compute", request, body, 0)
    answer: bytes | int = host.call_wait(1)
    if isinstance(answer, int):
        raise RuntimeError(f"{request.partition(' ')[0]} needs a newer guesthand host")
    if call < 0:
        raise ValueError(answer.decode())
    return answer


def size(data: object) -> int:
    """Returns 0 for unusual data, which CPython's own code converts or refuses."""
    if isinstance(data, (bytes, bytearray)):
        return len(data)
    return data.nbytes if isinstance(data, memoryview) and data.c_contiguous else 0


def speed_up(module: Any, name: str, fast: Callable[..., Any], least: int = LARGE) -> None:
    """Tries fast first for large data. If it returns None or fails, the module's function has the result or error."""
    own = getattr(module, name)

    def function(*args: Any, **named: Any) -> Any:
        if args and (len(args[0]) if type(args[0]) is str else size(args[0])) >= least:
            try:
                result = fast(*args, **named)
            except (TypeError, ValueError):
                result = None
            if result is not None:
                return result
        return own(*args, **named)

    function.__name__ = function.__qualname__ = name
    function.__module__, function.__doc__ = module.__name__, own.__doc__
    # A function in C does not become a method when a class has it as an attribute.
    setattr(module, name, function if hasattr(own, "__code__") else staticmethod(function))


def checksum(name: str, first: int) -> Callable[..., int]:
    return lambda data, value=first, /: int.from_bytes(compute(f"{name} {value & 0xFFFFFFFF}", memoryview(data)))


def from_base64(text: Any, /, *, strict_mode: bool = False) -> bytes | None:
    data = compute("decode atob", text)
    end = text[-2:].encode() if isinstance(text, str) else bytes(text[-2:])
    plain = len(text) == (len(data) + 2) // 3 * 4 and end.count(b"=") == -len(data) % 3
    return data if plain else None  # CPython has its own rules for white space and padding


def to_base64(data: Any, /, *, newline: bool = True) -> bytes:
    text = compute("encode base64", memoryview(data))
    return text + b"\n" if newline else text


def from_hex(text: Any, /) -> bytes | None:
    data = compute("decode hex", text)
    return data if 2 * len(data) == (size(text) or len(text)) else None


def adapt_binascii(binascii: Any) -> None:
    speed_up(binascii, "a2b_base64", from_base64)
    speed_up(binascii, "b2a_base64", to_base64)
    speed_up(binascii, "crc32", checksum("crc32", 0))
    speed_up(binascii, "unhexlify", from_hex)
    speed_up(binascii, "hexlify", lambda data: compute("encode hex", memoryview(data)))
