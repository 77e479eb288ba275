from loguru import logger

log = logger.bind(service="shop")


def handle(message):
    log.info("order {name}", name=message.text)
