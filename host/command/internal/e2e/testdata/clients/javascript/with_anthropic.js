import Anthropic from "@anthropic-ai/sdk";

const client = new Anthropic({ apiKey: "made-up", baseURL: process.env.API });

export default async function (message) {
  await client.messages.create({ model: "m", max_tokens: 9, messages: [{ role: "user", content: message.text }] });
}
