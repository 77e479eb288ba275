// Everyday work on 3 MB. The payload names it, and has the port of a mail server.
import { createInterface } from "node:readline";
import { Readable } from "node:stream";
import { createGunzip, gzipSync } from "node:zlib";
import nodemailer from "nodemailer";
import nodemailer6 from "nodemailer6";

const count = 30_000;
const content = Buffer.from(`${"x".repeat(99)}\n`.repeat(count));
const packed = gzipSync(content);

/** @param {{text: string}} message */
export default async function ({ text }) {
  const [work, port] = text.split(" ");
  if (work === "lines") {
    let size = 0;
    for await (const line of createInterface({ input: Readable.from(packed).pipe(createGunzip()) })) size += line.length + 1;
    if (size !== content.length) throw new Error(`read ${size} bytes of ${content.length}`);
    return;
  }
  const transport = (work === "attachment" ? nodemailer : nodemailer6).createTransport({ host: "127.0.0.1", port });
  await transport.sendMail({ from: "a@a.example", to: "b@a.example", attachments: [{ filename: "a.pdf", content }] });
}
