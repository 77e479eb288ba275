import { GoogleGenAI } from "@google/genai";

const client = new GoogleGenAI({ apiKey: "made-up", httpOptions: { baseUrl: process.env.API } });

export default async function (message) {
  await client.models.generateContent({ model: "m", contents: message.text });
}
