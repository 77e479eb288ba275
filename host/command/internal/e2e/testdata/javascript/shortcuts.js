// Random calls of the functions for which the runtime has shorter ways. The result has a line for each, as in Node.
import { Buffer } from "node:buffer";
import { EventEmitter } from "node:events";
import { createInterface } from "node:readline";
import { Readable } from "node:stream";

let seed = 1;
const below = (/** @type {number} */ n) => (seed = (seed * 48271) % 2147483647) % n;
/** @type {<T>(list: T[]) => T} */
const pick = (list) => list[below(list.length)];
/** @type {(most: number, make: () => string) => string} */
const some = (most, make) => Array.from({ length: below(most + 1) }, make).join("");

/** @type {string[]} */
const lines = [];
/** @param {unknown} what @param {() => unknown} call */
function note(what, call) {
  try {
    lines.push(JSON.stringify([what, call()]));
  } catch {
    lines.push(JSON.stringify([what, "throws"]));
  }
}

const atoms = String.raw`a b A k ä € . \n \d \s \w [a-b] [^a] [B-Z] [ä-€] \S [^] [b-\uffff]`.split(" ");
const counts = ["", "", "", "*", "+", "?", "{2}", "{1,3}", "{2,}", "*?", "+?"];

/** @param {number} depth @returns {string} */
function term(depth) {
  const kind = below(depth ? 10 : 7);
  if (kind < 5) return pick(atoms) + pick(counts);
  if (kind === 5) return `(?:${pick(atoms)}${pick(atoms)})${pick(counts)}`;
  if (kind === 6) return pick(["^", "$", "\\b"]);
  if (kind === 7) return `(${pick(["?=", "?!", "?<=", "?<!"])}${pick(atoms)})`;
  return `(${pick(["", "?:"])}${pick(atoms)}${pattern(depth - 1)})${pick(["", "", "?"])}`;
}
/** @type {(depth: number) => string} */
const pattern = (depth) => some(3, () => term(depth)) + (below(4) ? "" : `|${pick(atoms)}`);

function text() {
  const letters = [...pick(["aabAKk1 \n", "abä\r\n", "aB€\u2028"])];
  return some(20, () => pick(letters));
}

/** @param {RegExp} re @param {string} s */
function useRegExp(re, s) {
  const template = pick(["", "-", "[$&]", "$1$2", "$10", "$$", "$`", "a$"]);
  note([String(re), s, template], () => [s.split(re), s.split(re, 2), s.match(re), re.test(s), s.search(re), re.lastIndex,
    s.replace(re, template), re.lastIndex, re.flags]);
}

function patterns() {
  for (let i = 0; i < 3000; i++) useRegExp(new RegExp(pattern(2), pick(["", "g", "g", "gi", "giu", "gm", "gv", "s", "y"])), text());
  const rare = [/(?:)/gu, /(?:)/g, /\ude00/g, /\ude00/gu, /k/giu, /😀+/gu, /(a)\1/g, /(?:a|b){2}/g, /(?:a?)*b/g, /^b|^a/g];
  for (const re of rare) useRegExp(re, "a😀\u212aaab😀");
  const repeats = [/.*😀/u, /^.{2,4}/gu, /[^a]+\ude00/, /\p{L}+b/gu, /\S{2,}(?=a)/gu, /(?!a*b)\S+/gu, /(?=(a+))a*b\1?/g, /[\p{L}--[a-z]]+/gv, /(?<=a+)b/, /^(?:..)+[^b]/gu];
  for (const re of repeats) useRegExp(re, "a😀\u212aaab😀");
  note("a long repetition", () => [/^[a-zä]*!\s*.+$/, /^(?:a[^a])*!/].map((re) => re.test(`${"aä".repeat(4 << 20)}! end`)));
  note("the last group", () => [/(a)(b)?/.test("a"), RegExp.lastParen, new RegExp("(.)".repeat(12)).test("abcdefghijkl"), RegExp["$+"], RegExp.$9]);
  note("the last match", () => ["a1b2".replace(/[a-z](\d)/g, "-"), RegExp.$1, /(b)/.test("abc"), RegExp.rightContext]);
  note("an own exec", () => "aa".replace(Object.assign(/a/, { exec: () => null }), "b"));
  const { exec } = RegExp.prototype;
  RegExp.prototype.exec = () => null;
  note("another exec", () => [/a/.test("a"), "bab".split(/a/), "a".replace(/a/, "b")]);
  RegExp.prototype.exec = exec;
}

function texts() {
  for (let i = 0; i < 500; i++) {
    const [s, part, from] = [text() + text(), text().slice(0, below(3)), below(24) - 2];
    note([s, part, from], () => [s.indexOf(part, from), s.includes(part, from), s.split(part), Buffer.from(s).toString()]);
  }
  for (const start of [0, 2 ** 31 - 1, -(2 ** 31)]) {
    let [up, down] = [start, start];
    note(start, () => [up++, up, down--, down]);
  }
}

function resizedBuffers() {
  const buffer = new ArrayBuffer(4, { maxByteLength: 8 });
  const views = [new Uint8Array(buffer, 1), new Uint8Array(buffer, 1, 3), new Uint16Array(buffer)];
  for (const size of [7, 2, 0, 4]) {
    buffer.resize(size);
    new Uint8Array(buffer).fill(97);
    note(size, () => views.map((view) => [view.length, view[2], new TextDecoder().decode(view)]));
  }
  note("a clone", () => structuredClone(buffer).maxByteLength);
  note("a memory", () => new WebAssembly.Memory({ initial: 1 }).buffer.transfer());
}

async function language() {
  const doubled = await Array.fromAsync(Readable.from([1, 2]), async (n, i) => 2 * n + i);
  note("fromAsync", () => doubled);
  lines.push(JSON.stringify([await Array.fromAsync({ length: 2, 0: Promise.resolve("a") }), await Array.fromAsync(null).catch((e) => e.name)]));
  note("sets and iterators", () => new Set([1, 2]).union(new Set([3])).values().drop(1).map(String).toArray());
  const values = [0, -0, 1, 1.5, NaN, true, false, "1", 1n, null, undefined, lines, [], Symbol.iterator];
  note("===", () => values.map((a) => values.map((b) => +(a === b) + 2 * +(a !== b)).join("")));
}

function buffers() {
  const place = () => pick([undefined, 0, 1, 2, 5, 8, 9, 11, 12]);
  const form = () => pick(["Int", "UInt", "Uint"]) + pick(["8", "16BE", "16LE", "32BE", "32LE"]);
  for (let i = 0; i < 1500; i++) {
    const b = Buffer.from(Array.from({ length: 16 }, () => pick([0, 97, 97, 98, 0xc3, 0xa4]))).subarray(2, 14);
    /** @type {unknown[]} */
    const [name, ...args] = pick([
      [`read${form()}`, below(9) ? place() : -1],
      [`write${form()}`, pick([0, -1, 127, 128, -129, 256, 65535, -32768, 2 ** 31, 1.5]), place()],
      ["copy", b.subarray(below(4)), place(), place(), place()],
      ["indexOf", pick([97, 97 + 256, "ab", "ä", Buffer.from("aa")]), below(9) ? place() : -3],
      ["toString", pick([undefined, "utf8", "utf-8", "hex", "latin1"]), place(), place()],
    ]);
    note([name, args], () => [Reflect.get(b, String(name)).apply(b, args), b.toString("hex")]);
  }
}

function events() {
  const emitter = new EventEmitter();
  /** @type {unknown[]} */
  const heard = [];
  emitter.once("a", (...args) => heard.push(args)).on("a", (...args) => heard.push(args)).on("a", () => heard.push(0));
  note("emit", () => [emitter.emit("a", 1, 2), emitter.emit("a"), emitter.emit("b"), heard]);
  note("an error that nothing hears", () => emitter.emit("error", new Error("a")));
}

/** @param {Iterable<string> | AsyncIterable<string>} pieces */
const linesOf = (pieces) => createInterface({ input: Readable.from(pieces), crlfDelay: Infinity })[Symbol.asyncIterator]();

async function reading() {
  for (let i = 0; i < 40; i++) {
    const pieces = [1, 2, 3].map(() => some(i < 3 ? 5000 : 6, () => pick(["a", "ä", "\n", "\r"])) || "a");
    const got = [];
    for await (const line of linesOf(pieces)) got.push(line);
    lines.push(JSON.stringify(got));
  }
  const two = linesOf(["a\nb"]);
  lines.push(JSON.stringify((await Promise.all([two.next(), two.next(), two.next()])).map((r) => [r.value, r.done])));
  const failing = linesOf((async function* () {
    yield "before the error\n";
    await new Promise((resolve) => setTimeout(resolve));
    throw new Error("broken");
  })());
  lines.push(String((await failing.next()).value), await failing.next().catch((e) => e.message));
}

export default async function () {
  for (const part of [patterns, texts, buffers, resizedBuffers, language, events, reading]) await part();
  return lines.join("\n");
}
