import Redis from "ioredis";

const client = new Redis({ host: "127.0.0.1", lazyConnect: true });

export default async function (message) {
  return client.pipeline().set("name", message.text).length;
}
