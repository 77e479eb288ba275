// Gives shop.mjs the jobs in its argument on the real BullMQ. Each waits until the queues are empty.
import { orders, steps, workers } from "./shop.mjs";

const unfinished = (queue) => queue.getJobCountByTypes("wait", "active", "delayed", "prioritized");
const pause = () => new Promise((resume) => setTimeout(resume, 20));

for (const { name, data } of JSON.parse(process.argv[2])) {
  await orders.add(name, data);
  while (await unfinished(orders) || await unfinished(steps)) await pause();
}
await Promise.all(workers.map((worker) => worker.close()));
await Promise.all([orders.close(), steps.close()]);
