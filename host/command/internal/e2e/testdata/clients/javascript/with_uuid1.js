import { v1, v7 } from "uuid";

const { API } = process.env;

export default async function (message) {
  await (await fetch(API, { method: "POST", body: message.text, headers: { "Request-Id": v1(), "Idempotency-Key": v7() } })).text();
}
