"""Finds the templates of Django or Jinja that messages are likely to use."""

import re
from collections.abc import Callable
from functools import partial

import _authored
from _rehearsal import guess

MAX_TEMPLATES = 64

is_file = re.compile(r"[\w/.-]+\.(html?|j2|jinja2?|md|mjml|sql|txt|xml)", re.ASCII).fullmatch
included = re.compile(r"""\{%-?\s*(?:extends|include|import|from)\s+["']([^"']+)""").findall


def load_named(load: Callable[[str], str], packages: str) -> None:
    """Loads those that the author's functions name, and those that these name. `load` returns the source."""
    called = _authored.first_arguments("get_template", "render_to_string")
    names = list(dict.fromkeys([*called, *filter(is_file, _authored.strings(_authored.functions()))]))

    def follow(name: str) -> None:
        names.extend(other for other in included(load(name)) if other not in names)

    for _, name in zip(range(MAX_TEMPLATES), names, strict=False):
        guess(partial(follow, name), packages)
