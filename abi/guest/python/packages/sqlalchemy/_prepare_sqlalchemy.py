"""Does what the first query of each message would do, as far as that needs no server."""

import gc
import sys
from functools import partial
from types import FunctionType
from typing import Any

import _authored
from _rehearsal import guess, repeats

MAX_MODELS = 20
EVENTS = "before_configured", "after_configured", "before_mapper_configured", "mapper_configured"

sqlalchemy: Any = sys.modules["sqlalchemy"]


def resolve_names(mappers: list[Any]) -> None:
    """Raises an error if a model names one that only a message will import. A mapper that has once failed to configure
    itself stays broken, so this comes first."""
    for mapper in mappers:
        for key in mapper.local_table.foreign_keys:
            key.references(key.column.table)
        for relation in mapper._props.values():
            if isinstance(relation, sqlalchemy.orm.RelationshipProperty):
                resolve_relation(relation)


def resolve_relation(relation: Any) -> None:
    """It avoids the public attributes, because they configure the mappers."""
    by_name, by_expression = relation._clsregistry_resolvers
    other = by_name(relation.argument)() if isinstance(relation.argument, str) else relation.argument
    properties = other.__mapper__._props
    if relation.back_populates and relation.back_populates not in properties:
        raise LookupError(f"{relation} lacks its other side")
    for option in relation._init_args:
        if type(option.argument) is FunctionType:
            raise LookupError(f"only the author's code knows the {option.name} of {relation}")
        if isinstance(option.argument, str) and option.name != "back_populates":
            by_expression(option.argument, option.name == "secondary")()


def has_hooks(mapper: Any) -> bool:
    """Reports whether configuring would run the author's code, which may need the database."""
    if hasattr(mapper.class_, "__declare_first__") or hasattr(mapper.class_, "__declare_last__"):
        return True
    dispatchers = mapper.dispatch, getattr(mapper.registry, "dispatch", None)
    listeners = [f for dispatcher in dispatchers for event in EVENTS for f in getattr(dispatcher, event, ())]
    # The module events only wraps the functions of others.
    return any(not f.__module__.startswith("sqlalchemy.") or f.__module__.endswith(".events") for f in listeners)


def compile_statements(mapper: Any, dialect: Any) -> None:
    key = mapper.get_property_by_column(mapper.primary_key[0]).class_attribute
    for statement in sqlalchemy.select(mapper.class_).where(key == 1), sqlalchemy.insert(mapper.local_table):
        statement._generate_cache_key()
        statement.compile(dialect=dialect)
    with sqlalchemy.orm.Session() as session:
        session.commit()


def prepare() -> None:
    if "sqlalchemy.orm" not in sys.modules:
        return
    objects = gc.get_objects()
    mappers = [o for o in objects if type(o) is sqlalchemy.orm.Mapper]
    if any(map(has_hooks, mappers)) or not guess(partial(resolve_names, mappers), "sqlalchemy"):
        return
    sqlalchemy.orm.configure_mappers()
    # The engine's own dialect would remember what it has compiled before it knows its server.
    dialect = next((type(o.dialect)() for o in objects if type(o) is sqlalchemy.Engine), None)
    used = _authored.names()
    steps = [partial(compile_statements, mapper, dialect) for mapper in mappers if mapper.class_.__name__ in used]
    repeats.extend([step for step in steps[:MAX_MODELS] if guess(step, "sqlalchemy")] * 3)
