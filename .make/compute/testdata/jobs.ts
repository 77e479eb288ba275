// The jobs in TypeScript. A message is "JOB COUNT KEY", and its result what the job made.
import { createHash, createSign } from "node:crypto";
import { gunzipSync, gzipSync } from "node:zlib";

const items = Array.from({ length: 100 }, (_, i) => (
  { SKU: `sku-${i}`, Name: `Item <${i}> & more`, Qty: i % 7 + 1, Price: 3.5 + i }));
const text = JSON.stringify(items);
const large = new TextEncoder().encode(text.repeat(200)).subarray(0, 1 << 20);
const entities: Record<string, string> = { "<": "&lt;", ">": "&gt;", "&": "&amp;" };
const escaped = (s: string): string => s.replace(/[<>&]/g, (c) => entities[c]);

const jobs: Record<string, (key: string) => string> = {
  json: () => JSON.stringify(JSON.parse(text)),
  template: () => items.map((i) => `<tr><td>${escaped(i.Name)}</td><td>${i.Price.toFixed(2)}</td></tr>`).join(""),
  regexp() {
    const counts = new Map<string, number>();
    for (const word of text.match(/[a-zA-Z]+/g) ?? []) counts.set(word, (counts.get(word) ?? 0) + 1);
    return [...counts].join();
  },
  image() {
    const small = new Uint8Array(64 * 64);
    for (let i = 0; i < small.length; i++) {
      const at = (i >> 6) * 256 + (i & 63) * 2;
      small[i] = (large[at] + large[at + 1] + large[at + 128] + large[at + 129]) >> 2;
    }
    return String(small.reduce((sum, grey) => sum + grey));
  },
  gzip: () => String(gunzipSync(gzipSync(large)).length),
  sha256: () => createHash("sha256").update(large).digest("hex"),
  signature: (key) => createSign("sha256").update(text).sign(pem("PRIVATE KEY", key), "hex"),
};

function pem(label: string, base64: string): string {
  return `-----BEGIN ${label}-----\n${base64}\n-----END ${label}-----\n`;
}

export default function (message: { bytes: Uint8Array }): string {
  const [job, count, key] = new TextDecoder().decode(message.bytes).split(" ");
  let made = "";
  for (let i = 0; i < Number(count); i++) made = jobs[job](key);
  return `=${made}`; // never empty
}
