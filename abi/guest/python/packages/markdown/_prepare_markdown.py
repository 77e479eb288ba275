"""Loads extensions and compiles their patterns."""

import sys
from functools import partial

import _authored
from _rehearsal import guess, rehearse

TEXT = "# A\n\n*a* **b** [c](d) `e` <b>f</b>\n\n- a\n"
EXTENSIONS = set("""abbr admonition attr_list def_list extra fenced_code footnotes md_in_html meta nl2br sane_lists
smarty tables toc""".split())


def prepare() -> None:
    convert = partial(sys.modules["markdown"].markdown, TEXT)
    rehearse(convert, "markdown", rounds=2)
    named = _authored.strings(_authored.naming("markdown", "Markdown"))
    extensions = [name for name in named if name.removeprefix("markdown.extensions.") in EXTENSIONS]
    guess(partial(convert, extensions=extensions), "markdown pygments")
