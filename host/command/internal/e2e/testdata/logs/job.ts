// Logs, or does not end, as the payload says. The tests find the places by the comments.
interface Message {
  text: string;
}

const sleep = (ms: number) => new Promise((done) => setTimeout(done, ms));

function spin(): never { // place: spin
  for (;;) { /* nothing */ }
}

async function nap(): Promise<void> {
  await sleep(1e6); // place: sleep
}

async function ask(url: string): Promise<void> {
  await fetch(url); // place: fetch
}

async function never(): Promise<void> {
  setInterval(() => {}, 500);
  await new Promise(() => {}); // place: await
}

export default async function handle(m: Message): Promise<void> {
  const [what, argument] = m.text.split(" ");
  switch (what) {
    case "spin":
      await sleep(1);
      spin();
      break;
    case "sleep":
      await Promise.all([nap()]);
      break;
    case "fetch":
      await ask(argument);
      break;
    case "await":
      await never();
      break;
    case "log":
      console.warn(`no discount for ${argument}\n+0.001s ERROR forged`);
      for (let i = 0; i < 1000; i++) console.log(`step ${i}`);
      break;
    case "halves":
      console.log("first half");
      await fetch(argument);
      console.log("second half");
      break;
    case "durable":
      console.log("before the sleep");
      await sleep(1e6);
      console.log("after the sleep");
      break;
    default:
      throw new Error("no such order");
  }
}
