"""This handler reads a price and writes an order, with SQLAlchemy's ORM."""

import guesthand
from sqlalchemy import create_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, configure_mappers, mapped_column


class Base(DeclarativeBase):
    pass


class Product(Base):
    __tablename__ = "products"
    id: Mapped[int] = mapped_column(primary_key=True)
    name: Mapped[str]
    price: Mapped[int]


class Order(Base):
    __tablename__ = "orders"
    id: Mapped[int] = mapped_column(primary_key=True)
    ref: Mapped[str]
    name: Mapped[str]
    total: Mapped[int]


engine = create_engine("postgresql+psycopg://main")
configure_mappers()


def handle(message: guesthand.Message) -> None:
    with Session(engine) as session, session.begin():
        product = session.get_one(Product, 7)
        session.add(Order(ref=message.id, name=product.name, total=2 * product.price))
