// The handler of the compatibility tests. The header X-Do says what it does. Most actions first leave their message
// in a state that a test wants stored. In a later run they succeed, and report what the message has brought along.
// It may only use what the last release has, because the release builds it.

const hour = 3600_000;

/** @param {guesthand.Message} m */
const report = (m) => ({
  failures: m.failures, delays: m.delays, state: m.state, payload: m.bytes.join(" "), do: m.header("X-Do"),
});

/** @type {Record<string, (m: guesthand.Message) => unknown>} */
const actions = {
  die(m) {
    if (m.attempt === 1) throw guesthand.permanent("asked to fail");
    return report(m);
  },
  fail(m) {
    if (m.attempt > 2) return report(m);
    m.state += "f";
    throw guesthand.retryAfter("asked to fail", m.attempt === 1 ? 1 : hour);
  },
  delay(m) {
    if (m.attempt > 1) return report(m);
    m.state = "page 2";
    throw guesthand.delay("asked to wait", hour);
  },
  async hang(m) {
    await tell("/hang");
    return report(m);
  },
  put() {
    guesthand.kv.put("order/7 é", "paid");
    guesthand.kv.put("expiring", "soon", { ttl: hour });
    guesthand.kv.create("once", "first");
  },
  get: () => [guesthand.kv.getText("order/7 é"), guesthand.kv.getText("expiring"), guesthand.kv.create("once", "again")].join(),
  call: (m) => tell(`/${m.id}`, `${Math.random()} ${Date.now()}`),
  forward() {
    guesthand.send({ queue: "held", job: "probe", payload: "x", key: "k", delay: 1000, headers: { "X-Do": "report" } });
  },
  cohort() {
    const cohort = guesthand.openCohort({ queue: "work", job: "probe", headers: { "X-Do": "close" } });
    for (const action of ["report", "delay"]) guesthand.send({ queue: "work", job: "probe", headers: { "X-Do": action }, cohort });
    return cohort;
  },
  cohortAndFar(m) {
    guesthand.send({ queue: "far", job: "probe", delay: hour });
    return actions.cohort(m);
  },
  close: (m) => `${m.endedCohort?.state} ${[...guesthand.cohortMembers(m.endedCohort?.id ?? "")].map((member) => member.state)}`,
  sleep: (m) => durable(m, () => new Promise((done) => setTimeout(() => done("slept"), hour))),
  naps: (m) =>
    durable(m, async () => {
      for (let i = 0; i < 360; i++) await new Promise((done) => setTimeout(done, hour / 360));
      return "napped";
    }),
  await: (m) => durable(m, () => guesthand.awaitSignal(`go-${m.id}`, hour)),
};

/**
 * Sends a request to the test's server, and returns the answer.
 * @param {string} path
 * @param {string} [body]
 */
async function tell(path, body) {
  const response = await fetch(guesthand.config("witness") + path, { method: "POST", body });
  return response.text();
}

/**
 * Makes a request before and after a long wait. Without its journal, a later run would send the first request again,
 * find its own value in the store, or have another time and random number.
 * @param {guesthand.Message} m
 * @param {() => unknown} wait
 */
async function durable(m, wait) {
  const luck = `${Math.random()} ${Date.now()}`;
  const created = guesthand.kv.create(`luck/${m.id}`, luck);
  const first = await tell(`/${m.id}`, luck);
  const woken = await wait();
  const second = await tell(`/${m.id}`, luck);
  return [created, first, woken, second, guesthand.kv.getText(`luck/${m.id}`) === luck].join();
}

/** @param {guesthand.Message} m */
export default function (m) {
  return m.header("Schedule-Time") ?? (actions[m.header("X-Do") ?? ""] ?? report)(m);
}
