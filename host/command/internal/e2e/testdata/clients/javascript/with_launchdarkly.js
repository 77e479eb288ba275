import { init } from "@launchdarkly/node-server-sdk";

const client = init("made-up", { offline: true });
await client.waitForInitialization({ timeout: 5 });

export default async function (message) {
  return await client.variation("flag", { key: message.text }, "off");
}
