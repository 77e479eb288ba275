import psycopg
from checks import at_start, first, raises, request, same
from psycopg.rows import dict_row
from psycopg.types.json import Jsonb

early = psycopg.connect("postgres://main") if at_start else None
insert = "INSERT INTO items (ref, name) VALUES (%s, %s)"


def handle(message):
    ref = message.text
    db = early or psycopg.connect("host=main dbname=app")
    db.execute("INSERT INTO items VALUES (DEFAULT, %s, %s, %s, %s, %s, %s, %s, %s)",
               [ref, *(first | {"doc": Jsonb(first["doc"])}).values()])
    db.commit()
    request(ref)
    with raises(psycopg.errors.UniqueViolation) as caught:
        db.execute(insert, [ref, first["name"]])
    same(caught[0].diag.constraint_name, "items_ref_name_key")
    db.rollback()
    with db.transaction():
        db.execute(insert, [ref, "kept"])
        with db.transaction(force_rollback=True):
            db.execute(insert, [ref, "inner"])
    db.execute(insert, [ref, "undone"])
    db.rollback()
    db.cursor().executemany(insert, [(ref, "many 1"), (ref, "many 2")])
    for binary in False, True:
        cursor = db.cursor(row_factory=dict_row, binary=binary)
        cursor.execute(f"SELECT {', '.join(first)} FROM items WHERE ref = %s ORDER BY id", [ref])
        same(cursor.fetchone(), first)
    db.commit()
    return "ok"
