from jsonschema import Draft202012Validator

validator = Draft202012Validator({"type": "object", "properties": {"name": {"type": "string"}}})


def handle(message):
    validator.validate({"name": message.text})
