import Stripe from "stripe";

const service = new URL(process.env.SERVICE);
const client = new Stripe("for-the-mock", { protocol: "http", host: service.hostname, port: service.port });

export default async function handle(message) {
  const customer = await client.customers.create({ description: message.text });
  return customer.id;
}
