import { object, string } from "yup";

const Order = object({ name: string(), email: string().email() });

export default async function (message) {
  return await Order.validate({ name: message.text, email: "a@example.com" });
}
