import uuid

VALUE = uuid.uuid4().hex
