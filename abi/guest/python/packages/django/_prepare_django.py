"""Does what the first query of each message would do."""

import sys


def prepare() -> None:
    """Finds the relations between all models, and loads the backends with their compilers and patterns."""
    django = sys.modules["django"]
    if "django.db.models" not in sys.modules or not django.apps.apps.ready:
        return
    for model in django.apps.apps.get_models():
        model._meta.get_fields()
    for connection in django.db.connections.all():
        if connection.vendor == "postgresql":
            connection.ops.compiler("SQLCompiler")
    for name, module in list(sys.modules.items()):
        for value in vars(module).values() if name.startswith("django.db.models.") else ():
            if type(value) is django.utils.functional.SimpleLazyObject:
                getattr(value, "pattern", None)
