import http from "node:http";
import { pipeline } from "node:stream";
import { perform } from "./tasks.js";

const clients = {
  async fetch(method, url, headers, body) {
    const r = await fetch(url, { method, headers, body, duplex: "half", redirect: "manual" });
    return { status: r.status, length: r.headers.get("Content-Length"), body: r.body };
  },
  "node:http": (method, url, headers, body) =>
    new Promise((resolve, reject) => {
      const request = http.request(url, { method, headers }, (r) =>
        resolve({ status: r.statusCode, length: r.headers["content-length"], body: r }),
      );
      request.on("error", reject).once(headers.Expect ? "continue" : "socket", () => {
        if (body?.pipe) pipeline(body.on("error", reject), request, (e) => e && reject(e));
        else request.end(body);
      });
    }),
};

export default async function (message) {
  const task = message.json();
  if (task.do !== "evaluate") return perform(clients[task.client], task);
  const run = new Function("base", "http", "ReadableStream", `return (async () => { ${task.body} })()`);
  return String(await run(task.url, http, ReadableStream));
}
