"""Moves rows of 16 KiB. The payload is a way and the number of rows. The result is how many have arrived."""

from contextlib import closing

import guesthand
import pg8000.native
import psycopg

WIDTH = 16 << 10


class Counter:
    size = 0

    def write(self, data: bytes) -> None:
        self.size += len(data)


def move(db: psycopg.Connection, way: str, rows: int) -> int:
    query = f"SELECT repeat('x', {WIDTH - 1}) FROM generate_series(1, {rows})"
    cursor = db.cursor()
    if way == "rows":
        return sum(len(text) + 1 for text, in cursor.stream(query)) // WIDTH
    if way == "out":
        with cursor.copy(f"COPY ({query}) TO STDOUT") as copy:
            return sum(map(len, copy)) // WIDTH
    if way == "in":
        with cursor.copy("COPY lines FROM STDIN") as copy:
            for _ in range(rows):
                copy.write(b"x" * (WIDTH - 1) + b"\n")
        return int(cursor.rowcount)
    if way == "pg8000":
        counter = Counter()
        pg8000.native.Connection("app", host="main").run(f"COPY ({query}) TO STDOUT", stream=counter)
        return counter.size // WIDTH
    # It leaves an endless stream, and then reads an answer of several parts whole.
    with closing(cursor.stream(f"SELECT repeat('x', {WIDTH}), generate_series(1, 1e15::int8)", size=3)) as endless:
        next(endless)
    return len(db.execute(f"SELECT repeat('x', 50) FROM generate_series(1, {rows})").fetchall())


def handle(message: guesthand.Message) -> str:
    way, rows = message.text.split()
    with psycopg.connect("postgres://main", autocommit=True) as db:
        return str(move(db, way, int(rows)))
