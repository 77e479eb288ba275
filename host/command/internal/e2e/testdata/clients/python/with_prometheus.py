from prometheus_client import Counter

orders = Counter("orders", "Orders", ["name"])


def handle(message):
    orders.labels(message.text).inc()
