from bson import ObjectId
from pymongo import MongoClient

client = MongoClient("mongodb://127.0.0.1")


def handle(message):
    return f"{client.shop.orders.name} {ObjectId()}"
