import { DataTypes, Sequelize } from "sequelize";
import { handler } from "./scenario.js";

const sequelize = new Sequelize("postgres://main", { logging: false, define: { timestamps: false } });
const Product = sequelize.define("product", { name: DataTypes.TEXT });
const Order = sequelize.define("order", {
  ref: { type: DataTypes.TEXT, primaryKey: true },
  doc: DataTypes.JSONB,
  tags: DataTypes.ARRAY(DataTypes.TEXT),
  total: DataTypes.DECIMAL,
  at: DataTypes.DATE,
  note: DataTypes.TEXT,
  data: DataTypes.BLOB,
});

const within = (options, work) => sequelize.transaction(options, (transaction) => work({ transaction }));

// The steps pass the options of a query around, which name its transaction.
export default await handler({
  connect: async () => ({}),
  product: async (options, id) => (await Product.findByPk(id, options)).name,
  insert: (options, o) => Order.create(o, options),
  read: async (options, ref) => (await Order.findByPk(ref, options)).get(),
  state: (e) => e.parent.code,
  transaction: within,
  nested: within,
  // Each call has a transaction of its own.
  more: () => Promise.all([21, 22, 23].map((id) => Product.findOrCreate({ where: { id }, defaults: { name: "found" } }))),
});
