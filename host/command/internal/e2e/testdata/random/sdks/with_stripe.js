// The second request reports the first in its telemetry.
import Stripe from "stripe";

const { hostname, port } = new URL(process.env.API);
const client = new Stripe("made-up", { host: hostname, port, protocol: "http" });

export default async function () {
  for (let i = 0; i < 2; i++) await client.customers.create({ name: "Ada" });
}
