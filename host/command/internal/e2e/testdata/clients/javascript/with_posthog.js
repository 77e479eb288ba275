import { PostHog } from "posthog-node";

const client = new PostHog("made-up", { host: process.env.API });

export default async function (message) {
  await client.captureImmediate({ distinctId: message.text, event: "order" });
}
