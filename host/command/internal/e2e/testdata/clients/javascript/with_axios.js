import axios from "axios";

const client = axios.create({ baseURL: process.env.API });

export default async function (message) {
  await client.post("/", { name: message.text });
}
