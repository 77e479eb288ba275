import ldclient
from ldclient.config import Config

ldclient.set_config(Config("made-up", offline=True))
client = ldclient.get()


def handle(message):
    return client.variation("flag", ldclient.Context.create(message.text), "off")
