import { Analytics } from "@segment/analytics-node";

const client = new Analytics({ writeKey: "made-up", host: process.env.API, flushAt: 1 });

export default async function (message) {
  await new Promise((done) => client.track({ userId: message.text, event: "order" }, done));
}
