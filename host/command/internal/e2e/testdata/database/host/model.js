/**
 * The handler of TestGuarantees. A relay passes its message on. Any other job asks the test for the current version, between
 * two writes.
 * @param {guesthand.Message} message
 */
export default function (message) {
  const ended = message.endedCohort;
  if (message.job === "opener") return open(message);
  if (ended) {
    guesthand.sql`INSERT INTO closed VALUES (${`${ended.state}: ${ended.succeeded + ended.cancelled} of ${ended.total}`})`;
    return;
  }
  const { key, job, version, priority } = JSON.parse(message.text);
  if (guesthand.attribute("header.Guesthand-Priority") !== priority) throw guesthand.permanent("the priority is lost");
  /** @type {(step: string, seen: number) => unknown} */
  const write = (step, seen) => guesthand.sql`INSERT INTO writes VALUES (${key}, ${version}, ${step}, ${seen})`;
  if (message.job === "relay") {
    write("relay", 0);
    guesthand.send({ queue: "q", job, cohort: message.cohort, payload: message.text, priority });
    return;
  }
  write("begin", 0);
  const answer = guesthand.fetch(`${guesthand.config("source")}/${key}/${version}`);
  if (answer.status === 502) throw guesthand.permanent("the test wants a dead letter");
  write("end", answer.check().json());
  return message.text;
}

/**
 * Opens a cohort with one member. Its closing message notes the cohort's id.
 * @param {guesthand.Message} message
 */
function open(message) {
  const next = { queue: "q", job: "opener" };
  if (message.endedCohort) guesthand.sql`INSERT INTO opened VALUES (${message.endedCohort.id})`;
  else if (!message.cohort) guesthand.send({ ...next, cohort: guesthand.openCohort(next) });
}
