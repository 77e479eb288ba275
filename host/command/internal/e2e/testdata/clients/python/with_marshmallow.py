from marshmallow import Schema, fields

schema = Schema.from_dict({"name": fields.Str(), "email": fields.Email()})()


def handle(message):
    return schema.load({"name": message.text, "email": "a@example.com"})
