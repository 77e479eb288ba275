"""Reports the session settings that its statements see. The payload chooses the hook that the connection has."""

import itertools
from typing import Any

from sqlalchemy import create_engine, event, text

SEEN = """SELECT concat_ws(' ', current_setting('statement_timeout'), current_setting('search_path'), current_user,
    nullif(current_setting('app.region', true), ''), nullif(current_setting('app.tenant', true), '')),
    '2020-01-01 00:00Z'::timestamptz"""

engines = {hook: create_engine("postgresql+psycopg://main", pool_pre_ping=True) for hook in ("commits", "open", "none")}
runs = itertools.count()
remembered = {"tenant": ""}


@event.listens_for(engines["open"], "connect")
def configure(connection: Any, record: Any) -> None:
    """The settings end if the connection's first transaction rolls back."""
    connection.execute("SET statement_timeout = '7s'")
    connection.execute("SET search_path = hooked")
    connection.execute("SET TIME ZONE 'Asia/Tokyo'")
    connection.execute("SELECT set_config('app.region', %s, false)", ["north"])
    connection.execute("SET ROLE pg_monitor")


@event.listens_for(engines["commits"], "connect")
def configure_and_commit(connection: Any, record: Any) -> None:
    configure(connection, record)
    connection.commit()


def handle(message: Any) -> str:
    print("earlier runs:", next(runs))
    wish = message.json()
    seen = []
    with engines[wish["hook"]].connect() as db:
        tenant = wish.get("tenant")
        if tenant and not (wish.get("remember") and remembered["tenant"] == tenant):
            db.execute(text("SELECT set_config('app.tenant', :tenant, false)"), {"tenant": tenant})
            remembered["tenant"] = tenant
        for step in wish["steps"]:
            if step == "look":
                settings, moment = db.execute(text(SEEN)).one()
                seen.append(f"{settings} {moment:%z}")
            elif step in ("commit", "rollback"):
                getattr(db, step)()
            else:
                db.execute(text(step))
    return "; ".join(seen)
