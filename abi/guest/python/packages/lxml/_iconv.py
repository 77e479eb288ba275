"""Converts between UTF-8 and other encodings for libxml2. ../../native/lxml/iconv.c calls this."""

import codecs
from errno import E2BIG, EILSEQ, EINVAL

PIECE = 1024  # bytes at a time, so that a text with many errors does not take quadratic time

_aliases = {"UCS-4": "UTF-32BE", "UCS-4BE": "UTF-32BE", "UCS-4LE": "UTF-32LE", "ISO-10646-UCS-4": "UTF-32BE",
            "UCS-2": "UTF-16BE", "UCS-2BE": "UTF-16BE", "UCS-2LE": "UTF-16LE", "ISO-10646-UCS-2": "UTF-16BE",
            "WINDOWS-874": "CP874"}
# A document chooses its encoding, and these are not character sets.
_python_only = {"idna", "punycode", "raw-unicode-escape", "undefined", "unicode-escape"}


class Converter:
    def __init__(self, to: codecs.CodecInfo, source: codecs.CodecInfo) -> None:
        self.encoder = to.incrementalencoder()
        self.decoder = source.incrementaldecoder()

    def __call__(self, data: memoryview, room: int) -> tuple[int, bytes, int]:
        """Returns how much it has used, the output, and iconv's errno."""
        used, out, size = 0, bytearray(), PIECE
        while used < len(data):
            taken, converted, error = self.step(data[used:], size, room - len(out))
            if not error:
                used += taken
                out += converted
            elif size == 1:
                return used, bytes(out), error
            else:
                size //= 2  # until the next letter is the one that fails
        return used, bytes(out), 0

    def step(self, data: memoryview, size: int, room: int) -> tuple[int, bytes, int]:
        """Converts so many bytes and the rest of the last letter, or nothing."""
        states = self.decoder.getstate(), self.encoder.getstate()
        size = min(size, len(data))
        try:
            text = self.decoder.decode(bytes(data[:size]))
            while self.decoder.getstate()[0] and size < len(data):
                text += self.decoder.decode(bytes(data[size:size + 1]))
                size += 1
            out = self.encoder.encode(text)
            error = EINVAL if self.decoder.getstate()[0] else E2BIG if len(out) > room else 0
        except UnicodeError:
            error = EILSEQ
        if error:
            self.decoder.setstate(states[0])
            self.encoder.setstate(states[1])
            return 0, b"", error
        return size, out, 0


def find(*names: bytes) -> Converter | None:
    """Takes the encodings of the output and the input."""
    try:
        found = [codecs.lookup(_aliases.get(name.upper(), name)) for name in map(bytes.decode, names)]
    except (LookupError, UnicodeError):
        return None
    return Converter(*found) if all(c._is_text_encoding and c.name not in _python_only for c in found) else None
