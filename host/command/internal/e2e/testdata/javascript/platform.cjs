// Parts of the language, of the web's API and of Node's modules, with Node's answers for TZ=Europe/Berlin.
const { AsyncLocalStorage, AsyncResource } = require("node:async_hooks");
const channels = require("node:diagnostics_channel");
const events = require("node:events");
const path = require("node:path");
const query = require("node:querystring");
const readline = require("node:readline");
const { Readable, Writable, PassThrough, Duplex } = require("node:stream");
const { text } = require("node:stream/consumers");
const { pipeline } = require("node:stream/promises");
const { setTimeout: sleep } = require("node:timers/promises");
const url = require("node:url");
const util = require("node:util");

class Own extends Error {
  static make = () => new Own();
}
function inner() {
  class Own {}
  return [Own, new Own()];
}

class Mixed extends Object(Error) {
  static make = () => new Mixed();
}

const hmacKey = (format, data) => crypto.subtle.importKey(format, data, { name: "HMAC", hash: "SHA-256" }, true, ["sign"]);
const storage = new AsyncLocalStorage();
const store = () => storage.getStore();
const all = (iterable) => Readable.from(iterable).toArray();
const decode = (bytes, ...args) => new TextDecoder(...args).decode(Uint8Array.from(bytes));
const july = new Date(1782900000000);
const sorted = (words, locale) => words.split(" ").sort((a, b) => a.localeCompare(b, locale));

const cases = [
  [() => [[64, 2n ** 63n], [32, 0xdeadbeefn], [64, -1n], [8, -1n], [0, -1n]].map((a) => BigInt.asUintN(...a)),
    "9223372036854775808,3735928559,18446744073709551615,255,0"],
  [() => /(b)(x)?(€)/.test("ab€d") && ["$1", "$2", "$3", "lastMatch", "leftContext", "$'"].map((n) => RegExp[n]), "b,,€,b€,a,d"],
  [() => new RangeError("a").stack.split("\n")[0], "RangeError: a"],
  [() => [Own.make().constructor.name, inner()[0].name], "Own,Own"],
  [() => Mixed.make().constructor.name, "Mixed"],
  [() => path.win32.normalize("c:/a/../../b/c"), "c:\\b\\c"],
  [() => new Function(`return ${(a) => a + 1}`)()(1), "2"],
  [() => [july.getHours(), july.getTimezoneOffset(), july.toLocaleTimeString("de")], "12,-120,12:00:00"],
  [() => ["03-29T01:30", "03-29T02:30", "10-25T02:30", "10-25T03:00"].map((t) => new Date(`2026-${t}`).getUTCHours()), "0,1,0,2"],

  [() => Promise.all(["a", "b"].map((id) => storage.run(id, async () => (await sleep(1), store())))), "a,b"],
  [() => Promise.all([setTimeout, process.nextTick, queueMicrotask].map((later, i) =>
    new Promise((done) => storage.run(i, later, () => done(store()))))), "0,1,2"],
  [async () => [await storage.run(1, async () => ({ then: (done) => done(store()) })), store()], "1,"],
  [() => storage.run(2, storage.run(1, () => AsyncResource.bind(store))), "1"],
  [() => new Promise((done) => {
    const order = [];
    process.nextTick(() => done([...order, "tick"]));
    Promise.resolve().then(() => order.push("promise"));
  }), "promise,tick"],
  [async () => {
    const fired = [];
    const timers = Array.from({ length: 3000 }, (_, i) => setTimeout(() => fired.push(i), i % 3 ? 1e7 - i : 1));
    timers.filter((_, i) => i % 3).forEach(clearTimeout);
    await sleep(1);
    return [fired.length, fired.every((n, i) => n === 3 * i)];
  }, "1000,true"],
  [() => new Promise((done) => {
    const timer = setTimeout(done, 1, "fired");
    clearTimeout(timer);
    timer.refresh();
    setTimeout(done, 1, "cleared");
  }), "cleared"],
  [() => sleep(1e7, 1, { signal: AbortSignal.timeout(1) }), "AbortError"],
  [() => util.promisify(setTimeout)(1, "a"), "a"],

  [() => decode([0xf0, 0x9f, 0x98], "utf-8", { fatal: true }), "TypeError"],
  [() => decode([0x61, 0xed, 0xa0, 0x80, 0xe2, 0x82, 0xc3, 0xa4, 0x80, 0x80]), "a����ä��"],
  [() => all(Readable.toWeb(Readable.from(["\ud83d", "\ude00"])).pipeThrough(new TextEncoderStream()).pipeThrough(new TextDecoderStream())), "😀"],
  [() => [require("node:stream/web").ReadableStream === ReadableStream, require("node:buffer").Buffer === Buffer], "true,true"],
  [() => JSON.stringify(structuredClone(JSON.parse('{"__proto__":1}'))), '{"__proto__":1}'],
  [() => hmacKey("raw", new Uint8Array(0)), "DataError"],
  [() => Promise.all([{ ext: false }, { key_ops: ["verify"] }, { alg: "HS512" }, { alg: "HS256", key_ops: ["sign"] }].map((limits) =>
    hmacKey("jwk", { kty: "oct", k: "YWJj", ...limits }).then((key) => key.type, (e) => e.name))), "DataError,DataError,DataError,secret"],
  [() => new DOMException("a", { name: "NotFoundError" }).code, "8"],
  [() => performance.mark("a", { startTime: 2 }) && performance.measure("b", { start: "a", end: 5 }).duration, "3"],
  [() => new Promise((done) => {
    const { port1, port2 } = new MessageChannel();
    port1.postMessage("a");
    port2.onmessage = ({ data }) => (port1.close(), done(data));
  }), "a"],

  [() => require("node:worker_threads").isMainThread, "true"],
  [() => util.format("%i %o", 1.5, "a", new Map([[1, new Set([2n])]])), "1 'a' Map(1) { 1 => Set(1) { 2n } }"],
  [() => [2, "2"].map((n) => util.isDeepStrictEqual([new Set([2])], [new Set([n])])), "true,false"],
  [() => JSON.stringify(query.parse("a=100%&a=%C3%A4+b&c")) + query.stringify({ a: [1n, null] }), '{"a":["100%","ä b"],"c":""}a=1&a='],
  [() => url.format(new URL("http://a:b@c/?d#e"), { auth: false, fragment: false }), "http://c/?d"],
  [() => [path.win32.parse("c:\\a\\b.txt").dir, path.win32.isAbsolute("c:a"), path.format({ name: "a", ext: "b" })], "c:\\a,false,a.b"],
  [() => events.once(new events(), "a", { signal: AbortSignal.abort() }), "AbortError"],
  [() => all(readline.createInterface({ input: Readable.from(["a\r", "\nb", "c\n\nd"]), crlfDelay: Infinity })), "a,bc,,d"],
  [async () => {
    const input = Readable.from(Array(3).fill("a\n".repeat(1100)));
    const lines = readline.createInterface({ input })[Symbol.asyncIterator]();
    await events.once(input, "pause");
    return [input.readableEnded, (await all(lines)).length];
  }, "false,3300"],
  [async () => {
    const end = new PassThrough();
    const from = Readable.fromWeb(new Blob(["a"]).stream());
    return Promise.all([text(end), pipeline(from, Duplex.fromWeb(new TransformStream()), Writable.fromWeb(Writable.toWeb(end)))]);
  }, "a,"],
  [async () => {
    const seen = [];
    channels.subscribe("tracing:a:asyncEnd", ({ result }) => seen.push(result));
    return [await channels.tracingChannel("a").tracePromise(async () => 1), seen];
  }, "1,1"],
  [() => [process.once("a", () => {}).emit("a"), process.emit("a")], "true,false"],

  [() => july.toLocaleTimeString("en-US", { timeZone: "America/New_York", timeZoneName: "long" }), "6:00:00 AM Eastern Daylight Time"],
  [() => ["en-CA", "sv-SE", "en-GB", "ja"].map((l) => july.toLocaleDateString(l)), "2026-07-01,2026-07-01,01/07/2026,2026/7/1"],
  [() => [july.toLocaleString("default", { month: "long" }), july.toLocaleString("pl", { dateStyle: "long" })], "July,1 lipca 2026"],
  [() => new Date("1965-07-01T12:00Z").toLocaleTimeString("en-GB", { timeZone: "America/New_York" }), "08:00:00"],
  [() => (1.29).toLocaleString("en-US", { maximumFractionDigits: 1, roundingMode: "floor" }), "1.2"],
  [() => [-1234.5].toLocaleString("de-DE", { style: "currency", currency: "EUR" }), "-1.234,50\u00a0€"],
  [() => new Intl.NumberFormat("en-IN").format("12345678901234567890.5"), "1,23,45,67,89,01,23,45,67,890.5"],
  [() => ["en", "da"].map((l) => sorted("Zoe Øre Mia Łukasz", l)), "Łukasz,Mia,Øre,Zoe,Łukasz,Mia,Zoe,Øre"],
  [() => new Intl.RelativeTimeFormat("ru").format(-22, "day"), "22 дня назад"],
  [() => "i".toLocaleUpperCase("tr"), "İ"],
];

module.exports = async () => {
  const failures = [];
  for (const [call, want] of cases) {
    let error = "";
    const got = String(await Promise.resolve().then(call).catch((e) => ((error = e.stack), e.name)));
    if (got !== want) failures.push(`${call}\n  gives ${got}, want ${want}\n${error}`);
  }
  return failures.join("\n") || "all right";
};
