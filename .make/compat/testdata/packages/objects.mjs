// The type of a body shows whether the build has taken the client's version for Node or for browsers.
import { S3 } from "@aws-sdk/client-s3";

export default async function () {
  const credentials = { accessKeyId: "test", secretAccessKey: "test" };
  const s3 = new S3({ endpoint: process.env.URL, region: "us-east-1", forcePathStyle: true, credentials });
  const { Body, ContentLength } = await s3.getObject({ Bucket: "bucket", Key: "in/a b" });
  return [
    `pipe: ${typeof Body.pipe}, getReader: ${typeof Body.getReader}`,
    `body: ${ContentLength} ${await Body.transformToString()}`,
    `missing: ${await s3.headObject({ Bucket: "bucket", Key: "missing" }).catch((e) => e.name)}`,
    `browser: ${process.browser}, window: ${typeof window}, mode: ${process.env.NODE_ENV}`,
  ].join("\n");
}
