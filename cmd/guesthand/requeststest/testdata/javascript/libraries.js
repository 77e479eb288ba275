import { createClient } from "@clickhouse/client";
import axios from "axios";
import got from "got";
import nodeFetch from "node-fetch";
import { perform } from "./tasks.js";

const clients = {
  async axios(method, url, headers, data) {
    const plain = { responseType: "stream", decompress: false, maxRedirects: 0, validateStatus: null };
    const r = await axios({ adapter: "http", method, url, headers, data, ...plain });
    return { status: r.status, length: r.headers["content-length"], body: r.data };
  },
};

export default async function (message) {
  const task = message.json();
  if (task.do !== "evaluate") return perform(clients[task.client], task);
  const names = { base: task.url, axios, got, nodeFetch, createClient };
  const run = new Function(...Object.keys(names), `return (async () => { ${task.body} })()`);
  return String(await run(...Object.values(names)));
}
