// Counts the words in nested lists of texts, with a message for each.

export default function (message: guesthand.Message) {
  const { queue, job, endedCohort: ended } = message;
  if (ended) {
    let words = 0;
    for (const member of guesthand.cohortMembers(ended.id)) words += member.json() ?? 0;
    return `${words} words, ${ended.dead} of ${ended.total} parts failed`;
  }
  const part = message.json();
  if (typeof part === "string") return part.match(/\S+/g)?.length ?? 0;
  const cohort = message.cohort ?? guesthand.openCohort({ queue, job }, { name: "words" });
  for (const inner of part) guesthand.send({ queue, job, payload: JSON.stringify(inner), cohort });
  return message.cohort ? null : cohort;
}
