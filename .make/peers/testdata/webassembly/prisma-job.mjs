import { job } from "./prisma.mjs";

export default async () => JSON.stringify(await job(), (_, v) => (typeof v === "bigint" ? `${v}` : v));
