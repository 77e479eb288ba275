// Uses Prisma as the payload says. generate.sh writes the client.
import { PrismaPg } from "@prisma/adapter-pg";
import { PrismaClient } from "./generated/index.js";

const adapter = new PrismaPg({ connectionString: process.env.PRISMA_URL ?? "postgres://main" });
const db = new PrismaClient({ adapter, transactionOptions: { maxWait: 60_000, timeout: 60_000 } }); // for a busy machine
await db.$connect();

const failure = (e) => [e.name, e.code, e.message.trim().split("\n").at(-1)];
const post = (title) => db.post.create({ data: { title, authorId: 10 } });

export const job = async () => [
  await db.user.findMany({ where: { id: { lte: 5 } }, include: { posts: { orderBy: { id: "asc" } } }, orderBy: { id: "asc" } }),
  await post("new"),
  await db.$transaction(async (tx) => [
    await tx.user.update({ where: { id: 8 }, data: { balance: { decrement: "1.25" } } }),
    await tx.user.update({ where: { id: 9 }, data: { balance: { increment: "1.25" } } }),
  ]),
];

const everyType = {
  email: "ü😀@example.test", role: "ADMIN", balance: "12.34", big: 2n ** 60n + 1n, meta: { a: [1, null] },
  blob: new Uint8Array([0, 255]), tags: ["a", "b,c"], born: new Date(1e12 + 7), posts: { create: [{ title: "x" }] },
};

async function undone(tx) {
  await tx.post.deleteMany();
  throw new Error("undo");
}

const jobs = {
  all: async () => [
    await job(),
    await db.user.create({ data: everyType, include: { posts: true, _count: true } }),
    await db.user.create({ data: { email: "1@example.test" } }).catch(failure),
    await db.user.findMany({ where: { nope: 1 } }).catch(failure),
    await db.$transaction(undone).catch(failure),
    await db.$transaction([db.post.count(), db.user.aggregate({ _sum: { balance: true } })]),
    await Promise.all([1, 2, 3].map((id) => db.user.findUnique({ where: { id } }))),
    await db.$queryRaw`SELECT count(*) FROM "Post" WHERE id > ${3}`,
  ],
  async durable() {
    const { id } = await post("durable");
    await fetch(process.env.server, { method: "POST" });
    return post(`durable after ${id}`);
  },
};
export default async (message) => JSON.stringify(await jobs[message.text](), (_, v) => (typeof v === "bigint" ? `${v}n` : v));
