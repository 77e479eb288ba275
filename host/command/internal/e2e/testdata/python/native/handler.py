"""Has all libraries at once. A message names a function of one of these modules."""
import use_cryptography
import use_lxml
import use_others
import use_psycopg2
import use_pydantic

modules = {m.__name__: m for m in (use_cryptography, use_lxml, use_others, use_psycopg2, use_pydantic)}


def run(name):
    module, function = name.split(".")
    return "\n".join(map(ascii, getattr(modules["use_" + module], function)()))


def handle(message):
    return run(message.text)
