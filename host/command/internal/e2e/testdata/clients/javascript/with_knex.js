import knex from "knex";

const db = knex({ client: "pg", connection: "postgres://127.0.0.1/shop" });

export default async function (message) {
  return db("orders").where({ name: message.text }).toSQL().sql;
}
