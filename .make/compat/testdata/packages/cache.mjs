// The connection stays open, as in a worker.
import Redis from "ioredis";

export default async function () {
  const redis = new Redis("redis://" + process.env.REDIS);
  return [
    `multi: ${JSON.stringify(await redis.multi().set("n", 1).incr("n").getBuffer("n").exec())}`,
    `error: ${await redis.lpush("n", 1).catch((e) => e.message)}`,
  ].join("\n");
}
