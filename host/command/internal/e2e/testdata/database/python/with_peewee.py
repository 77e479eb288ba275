import peewee
from checks import at_start, first, raises, request, same
from playhouse.psycopg3_ext import ArrayField, BinaryJSONField, DateTimeTZField, Psycopg3Database

db = Psycopg3Database("app", host="main")
if at_start:
    db.connect()


class Item(peewee.Model):
    ref, name, note = peewee.TextField(), peewee.TextField(), peewee.TextField(null=True)
    doc, tags = BinaryJSONField(null=True), ArrayField(peewee.TextField, null=True)
    amount, at, raw = peewee.DecimalField(null=True), DateTimeTZField(null=True), peewee.BlobField(null=True)

    class Meta:
        database, table_name = db, "items"


def handle(message):
    ref = message.text
    Item.create(ref=ref, **first)
    request(ref)
    with db.atomic():
        Item.create(ref=ref, name="kept")
        with raises(peewee.IntegrityError, "items_ref_name_key"), db.atomic():
            Item.create(ref=ref, name="inner")
            Item.create(ref=ref, name=first["name"])
    with raises(KeyError), db.atomic():
        Item.create(ref=ref, name="undone")
        raise KeyError
    Item.insert_many([{"ref": ref, "name": "many 1"}, {"ref": ref, "name": "many 2"}]).execute()
    item = Item.select().where(Item.ref == ref).order_by(Item.id).get()
    same({name: getattr(item, name) for name in first}, first)
    return "ok"
