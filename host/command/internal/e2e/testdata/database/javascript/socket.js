// node:net, with a client that knows just enough of PostgreSQL's protocol.
import assert from "node:assert";
import { once } from "node:events";
import net from "node:net";
import { Duplex } from "node:stream";
import tls from "node:tls";

const hex = (digits) => Buffer.from(digits.replaceAll(" ", ""), "hex");
const startup = hex("00000010 00030000 7573657200 7800 00"); // user x

function query(text) {
  const message = Buffer.from(`Q....${text}\0`);
  message.writeInt32BE(message.length - 1, 1);
  return message;
}

async function ask(socket, bytes) {
  socket.write(bytes);
  return String(await once(socket, "data"));
}

async function rest(socket) {
  let text = "";
  await once(socket.on("data", (bytes) => (text += bytes)), "close");
  return text;
}

// The drivers' pools also wait for such timers when they connect.
await new Promise(setImmediate);
await new Promise((resolve) => setTimeout(resolve, 0));
const early = net.connect(5432, "main");
await ask(early, startup);
setTimeout(() => {}, 3_600_000);

// Nothing awaits this connection.
const unawaited = net.connect({ host: "main", port: 1 });
unawaited.write(startup);

function events(socket) {
  const seen = [];
  for (const name of ["connect", "error", "end"]) socket.on(name, (e) => seen.push(e?.message ?? name));
  return new Promise((resolve) => socket.on("close", (failed) => resolve([...seen, failed].join("; "))));
}

async function checkEnds() {
  const inMessage = (s) => s.end(query("SELECT 'never complete'").subarray(0, 10));
  for (const end of [(s) => s.end(), (s) => s.destroy(), (s) => s.write("X\0\0\0\x04"), inMessage]) {
    const socket = net.connect(5432, "main");
    const closed = events(socket);
    await ask(socket, startup);
    assert.match(await ask(socket, query("BEGIN; INSERT INTO products VALUES (8, '')")), /INSERT 0 1/);
    end(socket);
    assert.match(await closed, /^connect; (end; )?false$/);
    assert.match(await ask(early, query("SELECT FROM products WHERE id = 8")), /SELECT 0/);
  }
  const half = net.connect({ host: "main", port: 5432, allowHalfOpen: true });
  await ask(half, startup);
  half.write("X\0\0\0\x04");
  await once(half, "end");
  half.write(query("DELETE FROM products"));
  assert.strictEqual((await once(half, "error"))[0].code, "EPIPE");

  const cancel = net.connect(5432, "main");
  cancel.write(hex("00000010 04d2162e 00000001 00000001"));
  assert.strictEqual(await events(cancel), "connect; end; false");

  const again = events(cancel.connect(5432, "main"));
  assert.match(await ask(cancel, startup), /server_version/);
  cancel.end();
  assert.strictEqual(await again, "connect; end; false");
}

async function checkRefusals() {
  assert.strictEqual(await events(net.connect(25, "other")), "other:25 is not in tcp.allow; true");
  const unwritten = await new Promise((resolve) => net.connect(25, "other").on("error", () => {}).write("a", resolve));
  assert.strictEqual(unwritten.code, "ERR_SOCKET_CLOSED");
  assert.match(await events(net.connect("/run/postgresql")), /no Unix sockets/);
  const secure = net.connect(5432, "main");
  secure.write(hex("00000008 04d2162f"));
  assert.match(await events(secure), /leave TLS to the host/);
  assert.match(await events(tls.connect({ socket: net.connect(5432, "main") })), /leave TLS to the host/);
  assert.throws(() => net.createServer(), /net.createServer is not available/);
}

async function checkFlow() {
  const text = "ü".repeat(50_000);
  assert.strictEqual(early.write(query(`SELECT '${text}'`)), false);
  const [, answer] = await Promise.all([once(early, "drain"), once(early, "data")]);
  assert.ok(String(answer).includes(text));

  // The answer to a write that had to wait comes before the end.
  const ending = net.connect(5432, "main");
  await ask(ending, startup);
  assert.ok((await rest(ending.end(query(`SELECT '${text}'`)))).includes(text));

  // Messages may come in pieces, and data may look like Terminate.
  const slow = net.connect(5432, "main");
  await once(slow, "connect");
  for (const byte of Buffer.concat([startup, hex("64 00000009 5800000004"), query("SELECT 'whole'")])) {
    slow.write(Buffer.of(byte));
    await ask(early, query("")); // slow has its turn first
  }
  assert.match(await rest(slow.end()), /server_version.*whole/s);

  // onread gets pieces that fit its buffer, and none while it has paused.
  const pieces = [];
  const callback = (size, buffer) => pieces.push(Buffer.from(buffer.subarray(0, size))) > 1;
  const socket = net.connect({ host: "main", port: 5432, timeout: 1, onread: { buffer: Buffer.alloc(16), callback } });
  socket.end(startup);
  await once(socket, "finish");
  await once(socket, "timeout");
  assert.strictEqual(pieces.length, 1);
  await once(socket.resume(), "close");
  assert.ok(Buffer.concat(pieces).toString().endsWith("Z\0\0\0\x05I"));

  // A timer gets its turn between statements.
  let due = false;
  setTimeout(() => (due = true), 1);
  while (!due) await ask(early, query(""));
}

// The second transaction waits for the first, also while that sleeps.
async function checkTurns() {
  await Promise.all(["COMMIT", "ROLLBACK", "COMMIT"].map(async (end) => {
    const socket = net.connect(5432, "main");
    await ask(socket, startup);
    await ask(socket, query("BEGIN"));
    await ask(socket, query("UPDATE products SET id = id + 100"));
    await new Promise((resolve) => setTimeout(resolve, 5));
    await ask(socket, query(end));
  }));
  assert.match(await ask(early, query("UPDATE products SET id = id - 200 WHERE id = 207")), /UPDATE 1/);
  return "checked";
}

export default async function (message) {
  if (message.text === "turns") return checkTurns();
  if (message.text === "forget") {
    early.write(query("DELETE FROM products"));
    throw guesthand.permanent("gave up");
  }
  if (message.text === "leave") {
    const add = () => ask(early, query("UPDATE products SET id = id + 1"));
    return void add().then(() => setImmediate(add));
  }
  if (message.text === "other") return once(net.connect(5432, "other"), "connect");
  assert.ok(early instanceof Duplex && early.readyState === "open" && unawaited.bytesRead > 0);
  const addresses = ["1.2.3.4", "1.2.3", "1.2.3.256", "::", "fe80::1%a", "::ffff:1.2.3.4", "1::2::3", "1:2", "main"];
  assert.strictEqual(addresses.map(net.isIP).join(""), "400666000");
  await checkEnds();
  await checkRefusals();
  await checkFlow();
  setTimeout(() => {}, 3_600_000); // like that of an idle pool
  return "checked";
}
