// Correct beside @types/node.
import { createHash } from "node:crypto";
import { Readable } from "node:stream";
import { fileURLToPath } from "node:url";

export default async function (message: guesthand.Message): Promise<string> {
  const timer: NodeJS.Timeout = setTimeout(() => process.stdout.write(fileURLToPath(new URL("file:///a"))), 1);
  timer.unref();
  Readable.from([Buffer.alloc(4).readUInt32BE(0)], { signal: new AbortController().signal });
  return createHash("sha256").update(Buffer.from(message.text)).digest("hex");
}
