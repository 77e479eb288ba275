import twilio from "twilio";

const client = twilio("AC1", "made-up");
client.api.baseUrl = process.env.API;

export default async function (message) {
  await client.messages.create({ to: "+15550100", from: "+15550101", body: message.text });
}
