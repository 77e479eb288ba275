"""Lets the host do the large jobs of zlib and gzip. Small ones, and unusual options, give exactly zlib's bytes."""

from typing import Any

from _compute import checksum, compute, size, speed_up

LARGE = 64 << 10
BATCH = 512 << 10  # for each batch, the host has to read the window again
WINDOW = 32 << 10
NO_FLUSH, FULL_FLUSH, FINISH = 0, 3, 4
formats = {15: "zlib", -15: "raw", 31: "gzip"}  # by wbits
own: dict[str, Any] = {}  # what zlib had before adapt_zlib
crc32, adler32 = checksum("crc32", 0), checksum("adler32", 1)


class Compressor:
    """Collects input. If little has come by the first flush, zlib's compressor takes over."""

    def __init__(self, level: int, wbits: int) -> None:
        self._level, self._wbits = level, wbits
        self._waiting = bytearray()
        self._before = b""
        self._sum = int(wbits == 15)
        self._sent = 0
        self._ended = False
        self._small: Any = None

    def compress(self, data: Any, /) -> Any:
        if self._small:
            return self._small.compress(data)
        self._check()
        self._waiting += memoryview(data)
        return self._send(self._waiting, NO_FLUSH) if len(self._waiting) >= BATCH else b""

    def flush(self, mode: int = FINISH, /) -> Any:
        if self._small:
            return self._small.flush(mode)
        if mode == NO_FLUSH:
            return b""
        self._check()
        if self._sent or len(self._waiting) >= LARGE:
            return self._send(self._waiting, mode)
        self._small = own["compressobj"](self._level, wbits=self._wbits)
        return self._small.compress(self._waiting) + self._small.flush(mode)

    def copy(self) -> "Compressor":
        other = Compressor(self._level, self._wbits)
        vars(other).update(vars(self), _waiting=self._waiting.copy(), _small=self._small and self._small.copy())
        return other

    __copy__ = copy

    def __deepcopy__(self, memo: object) -> "Compressor":
        return self.copy()

    def __reduce__(self) -> str:
        raise TypeError("cannot pickle 'zlib.Compress' object")

    def _check(self) -> None:
        if self._ended:
            raise own["error"]("Error -2 while compressing data: inconsistent stream state")

    def _send(self, data: bytearray | memoryview, mode: int) -> bytes:
        level = 6 if self._level < 0 else self._level
        first = not self._sent
        self._ended = mode == FINISH
        packed = compute(f"deflate {level} 15 {self._ended:d} {self._before.hex()}", data)
        self._sent += len(data)
        self._before = b"" if mode == FULL_FLUSH else (self._before + data[-WINDOW:])[-WINDOW:]
        self._waiting = bytearray()
        header = trailer = b""
        if self._wbits == 15:  # RFC 1950
            self._sum = adler32(data, self._sum)
            header = bytes([0x78, 0x01 if level < 2 else 0x5E if level < 6 else 0x9C if level == 6 else 0xDA])
            trailer = self._sum.to_bytes(4)
        elif self._wbits == 31:  # RFC 1952
            self._sum = crc32(data, self._sum)
            header = bytes([31, 139, 8, 0, 0, 0, 0, 0, 2 if level == 9 else 4 if level < 2 else 0, 3])
            trailer = self._sum.to_bytes(4, "little") + (self._sent & 0xFFFFFFFF).to_bytes(4, "little")
        return b"".join((header if first else b"", packed, trailer if self._ended else b""))


def usual(level: int, wbits: int) -> bool:
    return type(level) is int and type(wbits) is int and -1 <= level <= 9 and level != 0 and wbits in formats


def compressobj(level: int = -1, method: int = 8, wbits: int = 15, memLevel: int = 8, strategy: int = 0,
                *more: Any, **named: Any) -> Any:
    if usual(level, wbits) and (method, memLevel, strategy) == (8, 8, 0) and not more and not named:
        return Compressor(level, wbits)
    return own["compressobj"](level, method, wbits, memLevel, strategy, *more, **named)


def compress(data: Any, /, level: int = -1, wbits: int = 15) -> bytes | None:
    return Compressor(level, wbits)._send(memoryview(data).cast("B"), FINISH) if usual(level, wbits) else None


def inflate(form: str, data: Any) -> bytes | None:
    """Leaves it to zlib and gzip what bytes after the end mean."""
    compute(f"inflate_open 0 {form} ")
    try:
        result = compute(f"inflate 0 last {1 << 32}", memoryview(data))
        return result if int.from_bytes(compute("inflate_used 0")) == size(data) else None
    finally:
        compute("inflate_close 0")


def decompress(data: Any, /, wbits: int = 15) -> bytes | None:
    return inflate(formats[wbits], data) if wbits in (15, -15) else None  # zlib reads only one member of gzip


def adapt_zlib(zlib: Any) -> None:
    own.update(vars(zlib))
    speed_up(zlib, "compress", compress, LARGE)
    speed_up(zlib, "decompress", decompress)
    speed_up(zlib, "crc32", crc32)
    speed_up(zlib, "adler32", adler32)
    zlib.compressobj = staticmethod(compressobj)


def adapt_gzip(gzip: Any) -> None:
    speed_up(gzip, "decompress", lambda data: inflate("gzip", data), 512)
