// AWS's client, with settings from the environment alone.
import { gzipSync } from "node:zlib";
import { S3, paginateListObjectsV2 } from "@aws-sdk/client-s3";

const client = new S3({});

export default async function () {
  const Bucket = crypto.randomUUID();
  const text = { Bucket, Key: "a/é b.txt" };
  const packed = { Bucket, Key: "log.gz" };
  await client.createBucket({ Bucket });
  const { ETag } = await client.putObject({ ...text, Body: "Hello, world!" });
  await client.putObject({ ...packed, Body: gzipSync("log"), ContentEncoding: "gzip" });
  const { Body, ContentLength } = await client.getObject(text);
  await client.putObject({ Bucket, Key: "copy", Body, ContentLength });
  const keys = [];
  for await (const page of paginateListObjectsV2({ client, pageSize: 2 }, { Bucket })) keys.push(page.Contents.map((o) => o.Key));
  return {
    ETag,
    keys,
    copy: await (await client.getObject({ Bucket, Key: "copy" })).Body.transformToString(),
    size: (await client.headObject(text)).ContentLength,
    packed: (await (await client.getObject(packed)).Body.transformToByteArray())[0],
    missing: await client.getObject({ Bucket, Key: "none" }).catch((e) => e.name),
  };
}
