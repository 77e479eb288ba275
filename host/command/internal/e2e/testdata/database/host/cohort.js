/**
 * The handler of TestCohortUnderKills. Members write a row. Some fail once, die, or add two members. The closing message
 * writes what it finds.
 * @param {guesthand.Message} message
 */
export default function (message) {
  const ended = message.endedCohort;
  if (ended) {
    let sum = 0;
    for (const member of guesthand.cohortMembers(ended.id, { state: "succeeded" })) sum += member.json();
    const counts = [ended.state, ended.total, ended.succeeded, ended.dead, sum].join(" ");
    guesthand.sql`INSERT INTO closed SELECT ${counts}, count(*) FROM members`;
    return undefined;
  }
  const n = message.json();
  guesthand.sql`INSERT INTO members VALUES (${n})`;
  if (n % 10 === 1 && message.failures === 0) throw new Error("the test wants a retry");
  if (n % 50 === 2) throw guesthand.permanent("the test wants a dead letter");
  if (n % 20 === 3) {
    for (const child of [-n, -n - 1]) guesthand.send({ queue: "q", job: "work", payload: child, cohort: message.cohort });
  }
  return n;
}
