import OpenAI from "openai";

const client = new OpenAI({ apiKey: "made-up", baseURL: process.env.API });

export default async function (message) {
  await client.chat.completions.create({ model: "m", messages: [{ role: "user", content: message.text }] });
}
