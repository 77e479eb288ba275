// Uses each client as its own documentation does. The payload is CLIENT PORT PASSWORD.
import assert from "node:assert";
import Redis from "ioredis";
import mysql from "mysql2/promise";
import nodemailer from "nodemailer";

const large = "ü".repeat(100_000);
const top = new Redis(process.env.REDIS_URL);

async function useRedis(client) {
  const [, [, echoed]] = await client.multi().set("large", large).get("large").exec();
  assert.ok(echoed === large);
  const greeting = await client.echo("Grüße");
  if (client !== top) await client.quit();
  return greeting;
}

async function useMySQL(options) {
  const pool = mysql.createPool(options);
  const ask = async (text) => (await pool.execute("SELECT ? AS text", [text]))[0][0].text;
  const [greeting, echoed] = await Promise.all([ask("Grüße"), ask(large)]);
  assert.ok(echoed === large);
  await pool.end();
  return greeting;
}

async function useSMTP({ host, port, password }) {
  const mail = { from: "shop@example.com", to: "javascript@example.com", subject: "Grüße", text: "Hello" };
  const transport = nodemailer.createTransport({ host, port, auth: { user: "app", pass: password } });
  await transport.sendMail({ ...mail, attachments: [{ filename: "large.txt", content: large }] });
  return mail.subject;
}

export default function (message) {
  const [client, port, password] = message.text.split(" ");
  const server = { host: "localhost", port: Number(port), password };
  return {
    redis: () => useRedis(new Redis(server)),
    "redis-tls": () => useRedis(new Redis({ ...server, tls: {} })),
    "redis-top": () => useRedis(top),
    mysql: () => useMySQL({ ...server, user: "app" }),
    "mysql-tls": () => useMySQL({ ...server, user: "secure", ssl: { verifyIdentity: true } }),
    smtp: () => useSMTP(server),
  }[client]();
}
