import structlog

log = structlog.get_logger()


def handle(message):
    log.info("order", name=message.text)
