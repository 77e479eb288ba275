"""Does what the first query, template and mail of each message would do."""

import sys
from functools import partial
from importlib import import_module
from typing import Any

import _authored
import _templates
from _rehearsal import ROUNDS, guess, repeats

PACKAGES = "django asgiref psycopg psycopg2 sqlparse tzdata"
MAX_MODELS = 20
# What a model computes once about itself.
CACHED = """_forward_fields_map concrete_fields db_returning_fields fields_map local_concrete_fields many_to_many
related_objects""".split()
# What a cache or storage imports at its first use, by its BACKEND.
BACKENDS = {
    "django.core.cache.backends.redis.RedisCache": "redis django.core.cache.backends.redis",
    "django_redis.cache.RedisCache": "django_redis.cache django_redis.client django_redis.serializers.pickle",
    "storages.backends.s3.S3Storage": "boto3",
    "storages.backends.s3boto3.S3Boto3Storage": "boto3",
}
# The parts of Django that an import inside a function may load early. None of them defines a model.
PARTS = "django.core.", "django.db.", "django.forms", "django.http", "django.template", "django.urls", "django.utils."
# The names that lead to a validator. Its patterns take hundreds of milliseconds to compile, so the others are left out.
VALIDATORS = {
    "EmailValidator": {"EmailValidator", "validate_email", "clean_fields", "full_clean", "is_valid"},
    "URLValidator": {"URLValidator", "clean_fields", "full_clean", "is_valid"},
    "validate_domain_name": {"DomainNameValidator", "validate_domain_name"},
}
TEXT = "{% for a in all %}{{ a.real }} {{ text|lower }}{% if a %}.{% endif %}{% endfor %}"

django: Any = sys.modules["django"]


def prepare() -> None:
    if "django.apps" not in sys.modules or not django.apps.apps.ready:
        return
    names, settings = _authored.names(), django.conf.settings
    if "django.db.models" in sys.modules:
        prepare_models(names)
    if settings.TEMPLATES and not names.isdisjoint({"get_template", "render_to_string", "select_template", "Template"}):
        prepare_templates()
    if settings.USE_I18N and not names.isdisjoint({"_", "gettext", "ngettext", "override", "activate"}):
        guess(partial(django.utils.translation.gettext, "Yes"), PACKAGES)
    if "reverse" in names and getattr(settings, "ROOT_URLCONF", None) in sys.modules:
        guess(lambda: django.urls.get_resolver().reverse_dict, PACKAGES)
    if not names.isdisjoint({"send_mail", "EmailMessage", "EmailMultiAlternatives"}):
        guess(partial(import_module, "django.core.mail.backends.smtp"), PACKAGES)
    import_backends(settings)
    import_parts(names, settings)
    compile_patterns(names)


def import_parts(names: set[str], settings: Any) -> None:
    for module in _authored.late_imports(*PARTS):
        guess(partial(import_module, module), PACKAGES)
    serializes = "django.core.serializers" in sys.modules and not names.isdisjoint({"serialize", "deserialize"})
    if serializes and "SERIALIZATION_MODULES" not in {*names, *dir(settings)}:
        guess(django.core.serializers.get_serializer_formats, PACKAGES + " yaml")  # it imports all serializers


def import_backends(settings: Any) -> None:
    for backend in *settings.CACHES.values(), *settings.STORAGES.values():
        for module in BACKENDS.get(backend.get("BACKEND"), "").split():
            guess(partial(import_module, module), PACKAGES + " boto3 django_redis redis")


def fill_caches(models: list[Any]) -> None:
    for model in models:
        for name in CACHED:
            getattr(model._meta, name, None)


def compile_patterns(names: set[str]) -> None:
    owners: list[Any] = [module for name, module in sys.modules.items() if name.startswith("django.")]
    validators = sys.modules.get("django.core.validators")
    owners += [getattr(validators, name, None) for name, users in VALIDATORS.items() if not names.isdisjoint(users)]
    for owner in filter(None, owners):
        for value in list(vars(owner).values()):
            is_lazy = type(value) is django.utils.functional.SimpleLazyObject
            if is_lazy and getattr(vars(value)["_setupfunc"], "__module__", "") == "django.utils.regex_helper":
                getattr(value, "pattern", None)


def prepare_models(names: set[str]) -> None:
    models = [model for app in django.apps.apps.all_models.values() for model in app.values()]
    for model in models:
        model._meta.get_fields()  # finds the relations between all
    guess(partial(fill_caches, models), PACKAGES)
    for connection in django.db.connections.all():
        if connection.vendor == "postgresql":
            connection.ops.compiler("SQLCompiler")
    connection = django.db.connections["default"]
    used = [model for model in models if model.__name__ in names][:MAX_MODELS]
    if not used or not connect(connection, names):
        return
    steps = [partial(step, model, connection) for model in used for step in (compile_select, compile_insert)]
    steps = [step for step in steps if guess(step, PACKAGES)]
    repeats.extend(steps + steps[:2] * ROUNDS)


def connect(connection: Any, names: set[str]) -> bool:
    """The host answers the handshake. A connection that needs statements, or that a message sets up, is left to it."""
    if connection.connection is not None:
        return bool(connection.vendor == "postgresql")
    settings = connection.settings_dict
    ordinary = settings["ENGINE"] == "django.db.backends.postgresql" and settings["AUTOCOMMIT"]
    needs_statements = (not settings["OPTIONS"].keys().isdisjoint({"pool", "assume_role"})
                        or django.db.backends.signals.connection_created.receivers)
    if not ordinary or needs_statements or names & {"settings_dict", "DATABASES", "databases", "connection_created"}:
        return False
    if guess(connection.ensure_connection, PACKAGES):
        return True
    connection.close()
    return False


def compile_select(model: Any, connection: Any) -> None:
    rows = django.db.models.QuerySet(model).filter(pk__isnull=False)
    if isinstance(model._meta.pk, django.db.models.IntegerField):
        rows = rows.filter(pk=1)
    rows.query.get_compiler(connection=connection).as_sql()


def compile_insert(model: Any, connection: Any) -> None:
    """It is a step of its own, because a model's __init__ or a receiver can stop it."""
    fields = model._meta.concrete_fields
    row = model.from_db("default", [field.attname for field in fields], [None] * len(fields))
    insert = django.db.models.sql.InsertQuery(model)
    insert.insert_values(model._meta.local_concrete_fields[1:], [row], raw=True)
    insert.get_compiler(connection=connection).as_sql()


def prepare_templates() -> None:
    engines = import_module("django.template").engines
    if not guess(engines.all, PACKAGES):
        return
    for backend in engines.all():
        if type(backend).__name__ != "DjangoTemplates":
            continue
        if not any(str(folder).startswith("/tmp") for folder in backend.engine.dirs):  # a message can write there
            _templates.load_named(partial(load, backend.engine), PACKAGES)
        if guess(partial(render, backend), PACKAGES):
            repeats.extend([partial(render, backend)] * ROUNDS)


def load(engine: Any, name: str) -> str:
    try:
        return str(engine.get_template(name).source)
    except django.template.TemplateDoesNotExist:
        for loader in engine.template_loaders:  # they must not remember a wrong guess
            getattr(loader, "get_template_cache", {}).pop(name, None)
        raise


def render(backend: Any) -> None:
    backend.from_string(TEXT).render({"all": [1, 2], "text": "a"})
