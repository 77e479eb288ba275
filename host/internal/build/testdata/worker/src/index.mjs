// The body says what to do.
const later = () => new Promise((resolve) => setTimeout(resolve, 1));
const ways = {
  nothing() {},
  retry(m) { m.retry({ delaySeconds: 5 * m.attempts }); m.ack(); },
  retryAll(m, env, ctx, batch) { batch.retryAll(); },
  ackFirst(m, env, ctx, batch) { m.ack(); batch.retryAll(); throw new Error("afterwards"); },
  fail() { throw new Error("out of stock"); },
  wait(m, env, ctx) { ctx.waitUntil(later().then(() => ctx.waitUntil(later().then(() => env.NEXT.send(m.id))))); },
  waitFails(m, env, ctx) { ctx.waitUntil(later().then(ways.fail)); },
  refused(m, env, ctx) { ctx.waitUntil(env.FORBIDDEN.send(1)); m.ack(); },
  env: (m, env) =>
    env.MAILS.sendBatch([{ body: [env.AWS_REGION, env.TOKEN, env.LIMITS.most, env.DEBUG] }], { delaySeconds: 2 }),
  async kv(m, { SEEN, CARTS, NEXT }) {
    const key = "k".repeat(500);
    await SEEN.put(key, "[1,\n2]", { expirationTtl: 60, metadata: { by: "me" } });
    const found = [await SEEN.getWithMetadata(key, "json"), await CARTS.get(key)];
    await SEEN.delete(key);
    await NEXT.send([...found, await SEEN.get(key)]);
  },
  list: (m, env) => env.SEEN.list(),
  r2: (m, env) => env.FILES.put("a", "b"),
  unbound: (m, env) => env.OTHER.get("a"),
};

export default {
  async queue(batch, env, ctx) {
    for (const m of batch.messages) await ways[m.body.way ?? m.body](m, env, ctx, batch);
  },
};
