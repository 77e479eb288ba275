import { PutObjectCommand, S3Client } from "@aws-sdk/client-s3";

const client = new S3Client({ endpoint: process.env.API, region: "us-east-1", credentials: { accessKeyId: "a", secretAccessKey: "b" } });

export default async function (message) {
  await client.send(new PutObjectCommand({ Bucket: "orders", Key: "order", Body: message.text }));
}
