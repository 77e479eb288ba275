// Writes a row. A parent then sends a child. With a shop, it first writes other rows, and tells the shop of each.
export default function (message) {
  const n = Number(message.text);
  const shop = guesthand.config("shop");
  for (const step of shop ? [1, 2] : []) {
    const { rows } = guesthand.sql`INSERT INTO steps (n, step, token) VALUES (${n}, ${step}, ${crypto.randomUUID()})
      RETURNING concat_ws('|', n, step, id, token, extract(epoch FROM at)) AS line`;
    guesthand.fetch(shop, { method: "POST", body: rows[0].line }).check();
  }
  guesthand.sql`INSERT INTO family (job, n, attempt) VALUES (${message.job}, ${n}, ${message.attempt})`;
  if (message.job === "parent") guesthand.send({ queue: "q", job: "child", payload: message.text });
}
