import mongoose from "mongoose";

const Order = mongoose.model("Order", new mongoose.Schema({ name: String }, { autoIndex: false, autoCreate: false }));

export default async function (message) {
  const order = new Order({ name: message.text });
  await order.validate();
  return order.id;
}
