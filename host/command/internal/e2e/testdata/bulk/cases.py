"""Each case gives the same line in a handler as in CPython 3.13: python3 cases.py >cpython.txt"""

import array
import base64
import binascii
import gzip
import hashlib
import hmac
import io
import zlib

noise = hashlib.shake_128().digest(200_002)
text = base64.b64encode(noise[:9000]) * 100
begun = hashlib.sha256(noise)


class Holder:
    digest, crc = hashlib.sha256, zlib.crc32


def short(data):
    return hashlib.blake2s(data).hexdigest()[:12]


def outcome(function, *args, **named):
    try:
        return short(function(*args, **named))
    except Exception as e:
        return type(e).__name__


def cases():
    for name in "md5", "SHA1", "sha224", "sha256", "sha384", "sha512":
        h = hashlib.new(name, b"a")
        small = h.copy()
        for part in noise, bytearray(b"b"), array.array("i", range(999)), memoryview(noise)[:5]:
            h.update(part)
        yield h.name, h.block_size, short(h.digest() + small.digest() + hmac.digest(noise[:300], noise, name))
    yield begun.hexdigest(), short(hmac.new(b"k", noise, Holder().digest).digest()), Holder().crc(noise, -1)
    yield zlib.adler32(noise, 7), binascii.crc32(noise), outcome(hashlib.md5, "a"), outcome(zlib.crc32, "a" * 5000)
    yield [outcome(hashlib.pbkdf2_hmac, *args) for args in (
        ("sha256", b"p", b"", 1000), ("SHA1", b"", b"s", 2, 50), ("sha1", b"p", b"s", 0), ("sha1", "p", b"s", 1))]
    yield [outcome(hashlib.scrypt, b"p", salt=b"s", n=n, r=8, p=1) for n in (64, 63, 1 << 16)]
    encoded = base64.b64encode(noise)
    yield short(encoded + base64.urlsafe_b64encode(noise) + binascii.b2a_base64(noise) + base64.b16encode(noise))
    for given in encoded, encoded.decode(), encoded[:-2], b"\n\n" + encoded[:-2], b"-" + encoded, b" " + encoded:
        yield outcome(base64.b64decode, given), outcome(base64.b64decode, given, validate=True)
    yield [outcome(binascii.unhexlify, noise.hex() + end) for end in ("", "a", "xx")]
    for level, wbits in (-1, 15), (1, 31), (9, -15), (6, 12):
        c = zlib.compressobj(level, wbits=wbits)
        packed = c.compress(text) + c.compress(b"x") + c.flush(zlib.Z_SYNC_FLUSH) + c.compress(text[:9999])
        for whole in packed + c.copy().flush(), zlib.compress(text, level, wbits):
            d = zlib.decompressobj(wbits)  # this is zlib's own code in a handler, too
            yield short(d.decompress(whole) + zlib.decompress(whole, wbits)), d.eof, wbits < 0 or whole[:2].hex()
    file = io.BytesIO()
    with gzip.open(file, "wb") as f:
        f.write(text)
    packed = file.getvalue()
    yield [outcome(gzip.decompress, given) for given in (
        packed + gzip.compress(noise), packed + b"\0" + packed, packed[:-1], packed[:-1] + b"x", packed + b"xx")]
    yield zlib.compress(b"small").hex()


def handle(message):
    return "\n".join(map(str, cases()))


if __name__ == "__main__":
    print(handle(None))
