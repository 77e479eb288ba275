import { OpenAI } from "openai";

const client = new OpenAI({ baseURL: `${process.env.SERVICE}/v1`, apiKey: "for-the-mock" });

export default async function handle(message) {
  const question = { role: "user", content: `Summarize: ${message.text}` };
  const answer = await client.chat.completions.create({ model: "small", messages: [question] });
  return answer.choices[0].message.content;
}
