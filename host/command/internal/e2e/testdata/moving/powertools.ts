import { BatchProcessor, EventType, processPartialResponse } from "@aws-lambda-powertools/batch";
import { Logger } from "@aws-lambda-powertools/logger";
import type { SQSHandler, SQSRecord } from "aws-lambda";

const processor = new BatchProcessor(EventType.SQS);
const logger = new Logger({ serviceName: "shop" });

async function pack(record: SQSRecord) {
  if (Number(record.attributes.ApproximateReceiveCount) < JSON.parse(record.body).attempts) throw new Error("not yet");
  logger.info("packed");
}

export const handler: SQSHandler = async (event, context) => {
  logger.addContext(context);
  return processPartialResponse(event, pack, processor, { context });
};
