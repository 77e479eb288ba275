"""Gives hashlib, and so hmac, the host's hashes, and the functions that CPython takes from OpenSSL."""

from collections.abc import Callable
from operator import index
from typing import Any, Self

from _compute import LARGE, compute


class Hash:
    """Collects data until a call to the host pays. A hash that never gets so much is left to CPython."""

    __slots__ = ("_rest", "_state")
    name: str
    _own: Callable[..., Any]
    _rest: bytes
    _state: str

    def __init__(self, data: Any = b"", *, usedforsecurity: bool = True, string: Any = None) -> None:
        self._state = ""
        if type(data) is bytes and string is None and len(data) < LARGE:
            self._rest = data
        else:
            self._rest = b""
            self.update(data if string is None else string)

    def update(self, data: Any, /) -> None:
        if type(data) is not bytes:
            if isinstance(data, str):
                raise TypeError("Strings must be encoded before hashing")
            data = memoryview(data).cast("B")
        if len(self._rest) + len(data) < LARGE:
            self._rest += data
            return
        for part in filter(None, (self._rest, data)):
            self._state = compute(f"hash {self.name} {self._state}", part).hex()
        self._rest = b""

    def digest(self) -> bytes:
        if self._state:
            return compute(f"digest {self.name} {self._state}", self._rest)
        result: bytes = self._own(self._rest).digest()
        return result

    def hexdigest(self) -> str:
        return self.digest().hex()

    def copy(self) -> Self:
        other = type(self)(self._rest)
        other._state = self._state
        return other

    def __repr__(self) -> str:
        return f"<{self.name} HASH object @ {id(self):#x}>"

    def __reduce__(self) -> str:
        raise TypeError(f"cannot pickle a {self.name} hash")  # the form of the state belongs to the host


def host_name(name: str) -> str:
    return str.lower(name).replace("sha-", "sha").replace("_", "-")


def pbkdf2_hmac(hash_name: str, password: Any, salt: Any, iterations: int, dklen: int | None = None) -> bytes:
    name = host_name(hash_name)
    size = len(compute(f"digest {name} ")) if dklen is None else index(dklen)
    if index(iterations) < 1:
        raise ValueError("iteration value must be greater than 0.")
    if size < 1:
        raise ValueError("key length must be greater than 0.")
    return compute(f"pbkdf2 {name} {memoryview(password).hex()} {memoryview(salt).hex()} {iterations:d} {size}")


def scrypt(password: Any, *, salt: Any, n: int, r: int, p: int, maxmem: int = 0, dklen: int = 64) -> bytes:
    if 128 * index(r) * (index(n) + index(p) + 2) > (index(maxmem) or 32 << 20):
        raise ValueError("memory limit exceeded: raise maxmem")
    return compute(f"scrypt {memoryview(password).hex()} {memoryview(salt).hex()} {n} {r} {p} {index(dklen)}")


def adapt(hashlib: Any) -> None:
    by_name = vars(hashlib)["__builtin_constructor_cache"]  # of hashlib.new
    for name in "md5", "sha1", "sha224", "sha256", "sha384", "sha512":
        own = getattr(hashlib, name)
        kind = type(name, (Hash,), {"__slots__": (), "__module__": "hashlib", "name": name, "_own": own,
                                    "digest_size": own().digest_size, "block_size": own().block_size})
        setattr(hashlib, name, kind)
        for spelling in name, name.replace("sha", "sha-"):
            by_name[spelling] = by_name[spelling.upper()] = kind
    hashlib.pbkdf2_hmac, hashlib.scrypt = staticmethod(pbkdf2_hmac), staticmethod(scrypt)
    hashlib.__all__ += ("pbkdf2_hmac",)
