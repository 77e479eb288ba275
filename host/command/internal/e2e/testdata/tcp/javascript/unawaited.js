// Begins work with each client, and returns before it is done. The last step of the work writes the result.
import Redis from "ioredis";
import mysql from "mysql2";
import nodemailer from "nodemailer";
import { createClient } from "redis";

const { PASSWORD: password, REDIS, MYSQL, SMTP } = process.env;
const host = "localhost";
const redis = new Redis({ host, port: Number(REDIS), password }).on("error", () => {});
const pool = mysql.createPool({ host, port: Number(MYSQL), user: "app", password, maxIdle: 1 });
const smtp = { host, port: Number(SMTP), auth: { user: "app", pass: password } };
const mail = { from: "shop@example.com", to: "late@example.com", text: "Hello" };

const cases = {
  unused: (done) => done(),
  ioredis: (done) => void redis.incr("n", done),
  async pipeline(done) {
    await redis.set("large", "x".repeat(200_000));
    redis.pipeline().get("large").get("none").hgetall("none").blpop("none", 1.2).incr("n").exec(done);
  },
  buffer: (done) => void setTimeout(() => redis.rpush("events", "a", done), 10),
  async subscriber(done) {
    await redis.subscribe("a", "b");
    done();
  },
  async redis(done) {
    const client = await createClient({ socket: { host, port: Number(REDIS) }, password, pingInterval: 500 }).connect();
    client.incr("n").then(() => client.incr("n")).then(() => done());
  },
  mysql(done) {
    pool.query("SELECT REPEAT('x', 200000) UNION ALL SELECT SLEEP(1.2)", (e) => (e ? done(e) : pool.execute("DO ?", [1], done)));
  },
  async "mysql-idle"(done) {
    const connection = await pool.promise().getConnection();
    await connection.execute("SELECT ?", [1]);
    connection.unprepare("SELECT ?");
    done();
  },
  mail: (done) => void nodemailer.createTransport(smtp).sendMail(mail, done),
  "mail-pool"(done) {
    const transport = nodemailer.createTransport({ ...smtp, pool: true, maxConnections: 1, maxMessages: 2 });
    for (const then of [() => {}, () => {}, done]) transport.sendMail(mail, then);
  },
};

export default (message) => cases[message.text]((error) => message.write(String(error ?? "done")));
