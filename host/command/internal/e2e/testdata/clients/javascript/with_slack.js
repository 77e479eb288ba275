import { WebClient } from "@slack/web-api";

const client = new WebClient("made-up", { slackApiUrl: process.env.API });

export default async function (message) {
  await client.chat.postMessage({ channel: "orders", text: message.text });
}
