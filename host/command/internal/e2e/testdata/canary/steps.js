// An order, for which later versions send a receipt in a second step. The version's name says what is wrong with it.
const version = "VERSION";
const sleep = (ms) => new Promise((wake) => setTimeout(wake, ms));

export default async function (message) {
  const [step, order] = message.text.split(" ");
  if (version === "hangs") await sleep(3600e3);
  if (version === "pauses") throw guesthand.pause("as asked", 3600e3);
  if (version === "crashes") (function deeper() { deeper(); })();
  if (version === "swells") for (const all = []; ;) all.push(new Uint8Array(1 << 20).fill(1));
  if (guesthand.config("url") && guesthand.secret("KEY") !== "right") throw guesthand.permanent("wrong key");
  if (step !== "order" && !version.startsWith("adds")) throw guesthand.permanent(`unknown step ${step}`);
  if (step !== "order" && version === "adds-badly") throw guesthand.permanent("as asked");
  if (step === "order" && version.startsWith("adds")) {
    const cohort = version === "adds-cohort" ? guesthand.openCohort({ queue: "q", job: "job", payload: `closing ${order}` }) : undefined;
    guesthand.send({ queue: "q", job: "job", payload: `receipt ${order}`, cohort });
  }
  if (guesthand.config("url")) await fetch(guesthand.config("url"), { method: "POST", body: `${message.text} ${version}` });
  return version;
}
