import os

from elasticsearch import Elasticsearch

client = Elasticsearch(os.environ["API"])


def handle(message):
    client.index(index="orders", document={"name": message.text})
