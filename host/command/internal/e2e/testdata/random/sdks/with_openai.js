// The SDK can make an idempotency key for each request, but sends none. So the handler sends one of them.
import OpenAI from "openai";

const client = new OpenAI({ apiKey: "made-up", baseURL: process.env.API });

export default async function () {
  for (let i = 0; i < 2; i++) {
    await client.chat.completions.create({ model: "m", messages: [] }, { headers: { "Idempotency-Key": client.defaultIdempotencyKey() } });
  }
}
