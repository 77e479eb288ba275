import { z } from "zod";

const Order = z.object({ name: z.string(), email: z.email() });

export default async function (message) {
  return Order.parse({ name: message.text, email: "a@example.com" });
}
