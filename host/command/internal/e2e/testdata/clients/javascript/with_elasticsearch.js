import { Client, HttpConnection } from "@elastic/elasticsearch";

const client = new Client({ node: process.env.API, Connection: HttpConnection });

export default async function (message) {
  await client.index({ index: "orders", document: { name: message.text } });
}
