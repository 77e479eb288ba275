"""Takes the place of jiter, a JSON parser in Rust. The SDKs of OpenAI and Anthropic read unfinished JSON with it."""

import json
import re
from typing import Any

# A string without an unfinished escape, then its closing quote if it is there; a mark; or a number or word.
token = re.compile(r'("(?:[^"\\]+|\\u[0-9a-fA-F]{4}|\\[^u])*+)(?:(")|\\?\w{0,4}\Z)|[][{},:]|[^][{},:"\s]+')
scalar = re.compile(r"true|false|null|-?\d+(\.\d+)?([eE][-+]?\d+)?")
half_a_pair = re.compile(r"(?<!\\)\\u[dD][89abAB]..\Z")


def finished(text: str, trailing_strings: bool) -> str:
    """Cuts the text after its last whole value, and closes what is open there."""
    closers, previous = "", ""
    end, tail = 0, ""
    for match in token.finditer(text):
        word = match[0]
        is_key = closers[:1] == "}" and previous != ":"
        previous = word
        if word in "[{":
            closers = ("]" if word == "[" else "}") + closers
        elif word in "]}":
            closers = closers[1:]
        elif word in ",:" or is_key:
            continue
        elif match[1] and not match[2]:
            if trailing_strings:
                end, tail = match.start(), half_a_pair.sub("", match[1]) + '"' + closers
            break
        elif not match[1] and match.end() == len(text) and not scalar.fullmatch(word):
            break
        end, tail = match.end(), closers
    return text[:end] + tail


def from_json(data: bytes, /, *, partial_mode: bool | str = False, cache_mode: object = None, **more: object) -> Any:
    if more:
        raise NotImplementedError(f"jiter.from_json in a handler does not have {', '.join(more)}")
    text = data.decode()
    if partial_mode not in (False, "off"):
        text = finished(text, partial_mode == "trailing-strings")
    return json.loads(text)
