import { createClient } from "redis";

const client = createClient({ url: "redis://127.0.0.1" });

export default async function (message) {
  client.multi().set("name", message.text);
}
