// The SDK gives each request an invocation id.
import { SendMessageCommand, SQSClient } from "@aws-sdk/client-sqs";

const credentials = { accessKeyId: "a", secretAccessKey: "b" };
const client = new SQSClient({ region: "us-east-1", endpoint: process.env.API, md5: false, credentials });

export default async function () {
  for (let i = 0; i < 2; i++) await client.send(new SendMessageCommand({ QueueUrl: process.env.API + "/1/q", MessageBody: "tea" }));
}
