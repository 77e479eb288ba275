"""This handler reads a price and writes an order, with psycopg."""

import guesthand
import psycopg

db = psycopg.connect("postgres://main", autocommit=True)


def handle(message: guesthand.Message) -> None:
    for name, price in db.execute("SELECT name, price FROM products WHERE id = %s", [7]):
        db.execute("INSERT INTO orders (ref, name, total) VALUES (%s, %s, %s)", [message.id, name, 2 * price])
