// Serves all jobs of the clients' tests.
const jobs = {
  echo: (message) => message.bytes,
  newest: (message) => message.bytes,
  small: () => "",
  header: (message) => message.header(message.text),
  fail() {
    throw guesthand.permanent("out of tea");
  },
  approve: (message) => guesthand.awaitSignal(message.text, 3_600_000),
  async report() { // runs until it is cancelled
    guesthand.progress(0.5, "half");
    await new Promise((done) => setTimeout(done, 240_000));
  },
};

export default (message) => jobs[message.job](message);
