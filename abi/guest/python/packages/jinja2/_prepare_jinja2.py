"""Compiles templates at the start. A message still loads each one, and gets the code only if the source and all
settings are the same."""

import gc
import sys
from functools import partial
from types import CodeType
from typing import Any

import _authored
import _templates
from _rehearsal import guess, rehearse

PACKAGES = "jinja2 markupsafe"
MAX_ENVIRONMENTS = 4
AT_RENDERING = {"auto_reload", "loader", "cache", "globals", "shared"}  # the compiler does not read them
TEXT = "{% for a in all %}{{ a.b|lower }}{% if a %}{{ loop.index }}{% endif %}{% endfor %}"

Environment = sys.modules["jinja2"].Environment
real_compile = Environment.compile
compiled: dict[tuple[str, str | None, str | None], list[tuple[object, CodeType]]] = {}


def settings(environment: Any) -> object:
    return type(environment), {name: value.copy() if type(value) is dict else value
                               for name, value in vars(environment).items() if name not in AT_RENDERING}


def compile_known(self: Any, source: Any, name: str | None = None, filename: str | None = None, *args: Any,
                  **named: Any) -> Any:
    if type(source) is str and not args and not named:
        for needed, code in compiled.get((source, name, filename), ()):
            if needed == settings(self):
                return code
    return real_compile(self, source, name, filename, *args, **named)


def remember(environment: Any, source: str, name: str | None = None, filename: str | None = None) -> None:
    code = real_compile(environment, source, name, filename)
    compiled.setdefault((source, name, filename), []).append((settings(environment), code))


def load(environment: Any, name: str) -> str:
    source, filename, _ = environment.loader.get_source(environment, name)
    remember(environment, source, name, filename)
    return str(source)


def prepare() -> None:
    environments = [o for o in gc.get_objects() if issubclass(type(o), Environment)][:MAX_ENVIRONMENTS]
    sources = _authored.first_arguments("Template", "from_string")[:_templates.MAX_TEMPLATES]
    for environment in (*environments, Environment()):
        if environment.loader:
            _templates.load_named(partial(load, environment), PACKAGES)
        for source in sources:
            guess(partial(remember, environment, source), PACKAGES)
    Environment.compile = compile_known
    rehearse(lambda: Environment(autoescape=True).from_string(TEXT).render(all=[{"b": "<"}]), PACKAGES, rounds=3)
