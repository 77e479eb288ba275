import Bugsnag from "@bugsnag/node";

Bugsnag.start({ apiKey: "0".repeat(32), endpoints: { notify: process.env.API, sessions: process.env.API } });

export default async function (message) {
  await new Promise((done) => Bugsnag.notify(new Error(message.text), undefined, done));
}
