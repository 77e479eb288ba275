import io

import pg8000.dbapi
from checks import at_start, first, raises, request, same

early = pg8000.dbapi.connect("app", host="main") if at_start else None
insert = "INSERT INTO items (ref, name) VALUES (%s, %s)"


def handle(message):
    ref = message.text
    db = early or pg8000.dbapi.connect("app", host="main", port=6543, ssl_context=False)
    cursor = db.cursor()
    cursor.execute("INSERT INTO items VALUES (DEFAULT, %s, %s, %s, %s, %s, %s, %s, %s)", [ref, *first.values()])
    db.commit()
    request(ref)
    with raises(pg8000.dbapi.DatabaseError, "23505"):
        cursor.execute(insert, [ref, first["name"]])
    db.rollback()
    cursor.execute(insert, [ref, "kept"])
    cursor.execute("SAVEPOINT inner_one")
    cursor.execute(insert, [ref, "inner"])
    cursor.execute("ROLLBACK TO inner_one")
    db.commit()
    cursor.execute(insert, [ref, "undone"])
    db.rollback()
    cursor.execute("COPY items (ref, name) FROM STDIN", stream=io.StringIO(f"{ref}\tmany 1\n{ref}\tmany 2\n"))
    copied = io.StringIO()
    cursor.execute("COPY (VALUES (1), (2)) TO STDOUT", stream=copied)
    same(copied.getvalue(), "1\n2\n")
    cursor.execute(f"SELECT {', '.join(first)} FROM items WHERE ref = %s ORDER BY id", [ref])
    same(dict(zip(first, cursor.fetchone(), strict=True)), first)
    db.commit()
    if not early:
        db.close()
    return "ok"
