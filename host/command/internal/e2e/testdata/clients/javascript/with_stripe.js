import Stripe from "stripe";

const { hostname: host, port } = new URL(process.env.API);
const client = new Stripe("made-up", { host, port, protocol: "http" });

export default async function (message) {
  await client.customers.create({ name: message.text });
}
