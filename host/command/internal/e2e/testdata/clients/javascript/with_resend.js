import { Resend } from "resend";

const client = new Resend("made-up", { baseUrl: process.env.API });

export default async function (message) {
  await client.emails.send({ from: "a@example.com", to: "b@example.com", subject: "Your order", text: message.text });
}
