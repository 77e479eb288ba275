import pg from "pg";
import { DataTypes, Sequelize } from "sequelize";

const db = new Sequelize("postgres://127.0.0.1/shop", { dialectModule: pg });
const Order = db.define("Order", { id: { type: DataTypes.UUID, defaultValue: DataTypes.UUIDV1, primaryKey: true }, name: DataTypes.TEXT });

export default async function (message) {
  return (await Order.build({ name: message.text }).validate()).id;
}
