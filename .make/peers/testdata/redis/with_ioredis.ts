import Redis from "ioredis";

const client = new Redis(guesthand.config("URL"));

export default async function (message) {
  for (let count = message.json(); count > 0; count--) await client.incr("n");
}
