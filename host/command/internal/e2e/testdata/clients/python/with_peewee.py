import peewee

class Order(peewee.Model):
    name = peewee.TextField()

    class Meta:
        database = peewee.PostgresqlDatabase("shop")


def handle(message):
    return Order.select().where(Order.name == message.text).sql()[0]
