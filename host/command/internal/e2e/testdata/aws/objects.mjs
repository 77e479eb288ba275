// Uses S3 as a Lambda does. The payload names a new bucket.
import { S3 } from "@aws-sdk/client-s3";

const s3 = new S3();

export default async function (message) {
  const Bucket = message.text;
  await s3.createBucket({ Bucket });
  await s3.putObject({ Bucket, Key: "in/a b", Body: "hello" });
  await s3.copyObject({ Bucket, Key: "copy", CopySource: `${Bucket}/in/a%20b` });
  const body = await (await s3.getObject({ Bucket, Key: "copy" })).Body.transformToString();
  const { ContentLength } = await s3.headObject({ Bucket, Key: "copy" });
  const { Contents } = await s3.listObjectsV2({ Bucket });
  const missing = await s3.getObject({ Bucket, Key: "missing" }).catch((e) => e.name);
  return `${body} ${ContentLength} ${Contents.map((o) => o.Key)} ${missing}`;
}
