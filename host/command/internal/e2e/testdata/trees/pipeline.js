// Serves all jobs of a pipeline. An order has a number, a count of parts, and what its parts do.
const queue = "q";

const jobs = {
  webhook: (order) => guesthand.send({ queue, job: "split", payload: order }),
  split(order) {
    const cohort = guesthand.openCohort({ queue, job: "summary", payload: {} }, { hold: order.hold });
    for (let part = 0; part < order.parts; part++) guesthand.send({ queue, job: "embed", payload: { part, bad: order.bad }, cohort });
  },
  fan(order) {
    for (let part = 0; part < order.parts; part++) guesthand.send({ queue, job: "embed", payload: { part, bad: order.bad } });
  },
  embed({ part, bad }) {
    if (part === bad) throw guesthand.permanent("page " + part + " begins with <html>, and is not a PDF");
  },
  summary() {},
  total() {},
  // An endless tree: one message runs, one waits for an hour, and one keeps sending itself.
  begin() {
    guesthand.send({ queue, job: "hang", payload: {} });
    guesthand.send({ queue, job: "summary", payload: {}, delay: 3_600_000 });
    guesthand.send({ queue, job: "poll", payload: {} });
    guesthand.send({ queue, job: "embed", payload: { part: 0, bad: 0 } });
  },
  hang: () => new Promise((done) => setTimeout(done, 240_000)),
  poll: () => guesthand.send({ queue, job: "poll", payload: {}, delay: 100 }),
  // Stands in for a Celery task that sends another.
  task: ({ id, delay }) => guesthand.send({ queue: "celery", job: "tasks.receipt", payload: [[], {}, {}], delay, headers: { id, task: "tasks.receipt" } }),
  "tasks.receipt"() {},
};

export default (message) => jobs[message.header("task") ?? message.header("Guesthand-Job")](JSON.parse(message.text));
