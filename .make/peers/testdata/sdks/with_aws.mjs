import { SendMessageCommand, SQSClient } from "@aws-sdk/client-sqs";

const service = process.env.SERVICE;
const credentials = { accessKeyId: "for-the-mock", secretAccessKey: "for-the-mock" };
const client = new SQSClient({ endpoint: service, region: "eu-west-1", credentials });

export default async function handle(message) {
  const command = new SendMessageCommand({ QueueUrl: `${service}/123456789012/orders`, MessageBody: message.text });
  const sent = await client.send(command);
  return sent.MessageId;
}
