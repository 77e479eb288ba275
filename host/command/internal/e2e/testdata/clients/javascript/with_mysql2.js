import mysql from "mysql2/promise";

const pool = mysql.createPool({ host: "127.0.0.1" });

export default async function (message) {
  return pool.format("select ?", [message.text]);
}
