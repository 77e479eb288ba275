// Each part of the work tells the test's server that it was done. The test fills in the address.
const tell = (what, m) => fetch(`http://server.invalid/${what}/${m.text}`, { method: "POST" });

const jobs = {
  plain: (m) => tell("plain", m),
  async retry(m) {
    if (m.failures === 0) throw new Error("the first attempt fails");
    await tell("retry", m);
  },
  async dead() {
    throw guesthand.permanent("it is meant to die");
  },
  async parent(m) {
    guesthand.send({ queue: "q", job: "child", payload: m.text });
  },
  child: (m) => tell("parent", m),
  async value(m) {
    guesthand.kv.put(m.text, "kept");
    guesthand.kv.put(`gone-${m.text}`, "deleted");
    guesthand.kv.delete(`gone-${m.text}`);
    await tell("value", m);
  },
  // The test sends the signal only when it has seen the charge.
  async durable(m) {
    await tell("charge", m);
    await tell("charged", m);
    if (guesthand.awaitSignal(m.text, 3600_000) === undefined) throw guesthand.permanent("no signal");
    await tell("durable", m);
  },
};

export default async (m) => {
  await jobs[m.job](m);
};
