import Joi from "joi";

const Order = Joi.object({ name: Joi.string(), email: Joi.string().email() });

export default async function (message) {
  return Joi.attempt({ name: message.text, email: "a@example.com" }, Order);
}
