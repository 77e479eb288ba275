from aws_lambda_powertools import Logger
from aws_lambda_powertools.utilities.batch import BatchProcessor, EventType, process_partial_response

processor = BatchProcessor(event_type=EventType.SQS)
logger = Logger(service="shop")


def pack(record):
    if int(record.attributes.approximate_receive_count) < record.json_body["attempts"]:
        raise ValueError("not yet")
    logger.info("packed")


@logger.inject_lambda_context(log_event=True)
def lambda_handler(event, context):
    return process_partial_response(event=event, record_handler=pack, processor=processor, context=context)
