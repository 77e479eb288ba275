import redis

client = redis.Redis(host="127.0.0.1")


def handle(message):
    return str(len(client.pipeline().set("name", message.text)))
