// The job of common.mjs, with packages that guesthand does not prepare. Only the database's driver is the same.
import { createHmac } from "node:crypto";
import Joi from "joi";
import { Kysely, PostgresDialect } from "kysely";
import { Liquid } from "liquidjs";
import pg from "pg";

const pool = new pg.Pool({ connectionString: process.env.DATABASE_URL });
const db = new Kysely({ dialect: new PostgresDialect({ pool }) });
const input = Joi.object({ order: Joi.number().integer().required(), email: Joi.string().email().required() });
const templates = new Liquid({
  cache: true,
  templates: { receipt: "<h1>Order {{order}}</h1>{% for r in rows %}<p>{{r.name}}: {{r.cents}}</p>{% endfor %}<b>{{total}}</b>" },
});

export default async function (job) {
  const { order, email } = Joi.attempt(job.data, input);
  const rows = await db.selectFrom("items").selectAll().where("order_id", "=", order).execute();
  const total = rows.reduce((sum, row) => sum + row.cents, 0);
  const body = JSON.stringify({ to: email, html: await templates.renderFile("receipt", { order, rows, total }) });
  const signature = createHmac("sha256", "key").update(body).digest("hex");
  const answer = await fetch(process.env.MAIL_URL, { method: "POST", body, headers: { signature } });
  if (!(await answer.json()).ok) throw new Error("not sent");
  await db.insertInto("receipts").values({ order_id: order, total }).execute();
}
