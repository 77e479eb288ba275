// Each message writes one row with its job and its header N. The payload does not tell messages apart.
export default async function (message) {
  const n = message.header("N");
  const next = (job, part = "") => ({ queue: "q", job, payload: "sync", headers: { N: n + part } });
  if (message.job === "doomed") throw guesthand.permanent("it is meant to die");
  if (message.job === "nap") await new Promise((wake) => setTimeout(wake, Number(message.text)));
  if (message.job === "parent") guesthand.send(next("order", "/child"));
  if (message.job === "split") {
    const cohort = guesthand.openCohort(next("order", "/report"));
    for (const part of ["/1", "/2", "/3"]) guesthand.send({ ...next("order", part), cohort });
  }
  guesthand.sql`INSERT INTO done (n) VALUES (${n})`;
  console.log(Array.from({ length: 16 }, () => crypto.randomUUID()).join(" "));
  return n;
}
