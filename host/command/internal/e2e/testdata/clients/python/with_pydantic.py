from pydantic import BaseModel, EmailStr

class Order(BaseModel):
    name: str
    email: EmailStr


def handle(message):
    return Order(name=message.text, email="a@example.com").model_dump_json()
