// node bullmq.mjs send COUNT PAYLOAD, or node bullmq.mjs work CONCURRENCY FILE
import { Queue, Worker } from "bullmq";

const [verb, number, what] = process.argv.slice(2);
const broker = new URL(process.env.BROKER);
const connection = { host: broker.hostname, port: Number(broker.port) };

if (verb === "send") {
  const queue = new Queue("q", { connection });
  await queue.addBulk(Array(Number(number)).fill({ name: "receipt", data: JSON.parse(what) }));
  await queue.close();
} else {
  const { default: job } = await import(`./${what}`);
  const worker = new Worker("q", job, { connection, concurrency: Number(number) });
  worker.on("failed", (_, error) => console.error("ERROR", error));
  process.on("SIGTERM", () => worker.close().then(() => process.exit()));
}
