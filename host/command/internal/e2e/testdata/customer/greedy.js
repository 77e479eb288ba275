// The payload says what the handler does, so that one module serves quiet and greedy customers.
const table = new Uint8Array(Number(guesthand.config("table") ?? 0)).fill(7);
const sleep = (ms) => new Promise((done) => setTimeout(done, ms));

function randomBytes(size) {
  const bytes = new Uint8Array(size);
  for (let at = 0; at < size; at += 65536) crypto.getRandomValues(bytes.subarray(at, at + 65536));
  return bytes;
}

export default async function (message) {
  const [what, number, ...rest] = message.text.slice(0, 100).trim().split(" ");
  const send = (payload, delay) => guesthand.send({ queue: "q", job: message.job, payload, delay });
  switch (what) {
    case "work": {
      let sum = 0;
      for (let i = 0; i < 5000; i++) sum += i % 7;
      console.log("worked");
      await sleep(Number(number));
      return sum + table.length;
    }
    case "fail":
      throw guesthand.permanent("the shop is down");
    case "fan":
      for (let i = 0; i < Number(number); i++) send(rest.join(" "));
      return;
    case "later":
      return send(randomBytes(Number(number)), 300 * 86400 * 1000);
    case "heavy":
      return send("fail".padEnd(Number(number)));
    case "call":
      return (await fetch(guesthand.config("url"))).status;
    case "poll":
      if (Date.now() < Number(number)) throw guesthand.delay("not ready", 100);
      return;
    case "result":
      return randomBytes(Number(number));
    case "log":
      for (let i = 0; i < Number(number); i++) console.log(randomBytes(300).join());
  }
}
