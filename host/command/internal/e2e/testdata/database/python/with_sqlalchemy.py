from datetime import datetime
from decimal import Decimal

import guesthand
from checks import at_start, first, raises, request, same
from sqlalchemy import DateTime, Text, create_engine, select
from sqlalchemy.dialects.postgresql import ARRAY, JSONB
from sqlalchemy.exc import IntegrityError
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column


def connect():
    return create_engine(f"postgresql+{guesthand.config('driver')}://app@main/app")


early = connect() if at_start else None


class Base(DeclarativeBase):
    pass


class Item(Base):
    __tablename__ = "items"
    id: Mapped[int] = mapped_column(primary_key=True)
    ref: Mapped[str]
    name: Mapped[str]
    doc: Mapped[dict | None] = mapped_column(JSONB)
    tags: Mapped[list[str] | None] = mapped_column(ARRAY(Text))
    amount: Mapped[Decimal | None]
    at: Mapped[datetime | None] = mapped_column(DateTime(timezone=True))
    note: Mapped[str | None]
    raw: Mapped[bytes | None]


def handle(message):
    ref = message.text
    with Session(early or connect()) as session:
        session.add(Item(ref=ref, **first))
        session.commit()
        request(ref)
        session.add(Item(ref=ref, name="kept"))
        with raises(IntegrityError, "items_ref_name_key"), session.begin_nested():
            session.add_all([Item(ref=ref, name="inner"), Item(ref=ref, name=first["name"])])
        session.commit()
        session.add(Item(ref=ref, name="undone"))
        session.flush()
        session.rollback()
        session.add_all([Item(ref=ref, name="many 1"), Item(ref=ref, name="many 2")])
        item = session.scalars(select(Item).where(Item.ref == ref).order_by(Item.id).with_for_update()).first()
        same({name: getattr(item, name) for name in first}, first)
        session.commit()
    return "ok"
