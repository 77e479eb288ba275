/** The conformance handler in AssemblyScript. See README.md in the parent folder. */
import {
  Level, Message, Outcome, Outgoing, answerName, attribute, config, fetch, kvCreate, kvDelete, kvGet, kvPut, log,
  awaitSignal, parseRetryAfter, remaining, secret, section, send, startFetch, PendingCall, Value, call, startCall,
} from "../../assemblyscript/guesthand";

let remembered = "";

/** Does what the payload says. */
export function onMessage(m: Message): Outcome | null {
  if (m.header("decode")) {
    const n = m.decodeInt();
    return n.error ? n.error : m.write((n.value + 1).toString());
  }
  const payload = m.payload;
  if (!payload.length) return m.write("empty");
  let end = payload.indexOf(10);
  if (end < 0) end = payload.length;
  const op = utf8(payload.subarray(0, end)), rest = payload.subarray(min(end + 1, payload.length));
  if (op == "echo") return m.writeBytes(rest);
  if (op == "remember") {
    const before = remembered;
    remembered = utf8(rest);
    return m.write(before);
  }
  if (op == "sum") {
    let n: u32 = 0;
    for (let i = 0; i < rest.length; i++) n += rest[i];
    return m.write(n.toString());
  }
  const lines = utf8(rest).split("\n");
  if (op == "calls") return m.write(calls(lines));
  while (lines.length < 3) lines.push("");
  return operate(m, op, lines);
}

function operate(m: Message, op: string, arg: string[]): Outcome | null {
  if (op == "fail") return fail(arg);
  if (op == "wrap") return fail(arg).wrap("outer");
  if (op == "remark") return Outcome.permanent("inner").wrap("outer").asRetryAfter(5000);
  if (op == "unmark") return Outcome.permanent("inner").wrap("outer").asRetry();
  if (op == "attributes") return m.write(attributes(m));
  if (op == "result") {
    const failed = m.write("one");
    return failed ? failed : m.write("two");
  }
  if (op == "big") return big(m, I32.parseInt(arg[0]));
  if (op == "log") {
    log(Level.Debug, "debug");
    log(Level.Info, "info");
    log(Level.Warn, "warn");
    log(Level.Error, "error");
    return null;
  }
  if (op == "remaining") return m.write(remaining().toString());
  if (op == "state") {
    const failed = m.setState(bytes(utf8(m.state) + "x"));
    return failed ? failed : Outcome.delay("", 1000);
  }
  if (op == "state-big") return m.setState(new Uint8Array(4097));
  if (op == "retry-after") return m.write(parseRetryAfter(arg[0], arg[1]).toString());
  if (op == "http") {
    const response = fetch(arg[0]);
    const failed = response.check();
    if (failed) return failed;
    return m.write(response.status.toString() + " " + or(response.header("X-Test")) + " " + response.text);
  }
  if (op == "together") {
    const first = startFetch(arg[0]), second = startFetch(arg[1]);
    const text = first.wait().text;
    return m.write(text + second.wait().text);
  }
  if (op == "earlier") {
    const response = fetch(arg[0]);
    const next = startFetch(arg[1]).wait();
    return m.write(next.status < 0 ? next.text : response.text);
  }
  if (op == "kv") return m.write(kv());
  if (op == "await") {
    const signal = awaitSignal("approval", 3600 * 1000);
    return m.write(answer(signal.answer, signal.text, ""));
  }
  if (op == "send") return m.write(answer(sendOne("X-Test", "yes"), "ok", "ok"));
  if (op == "send-broken") return m.write(answer(sendOne("X-Test", "yes\nno"), "ok", "ok") + "," + answer(sendOne("X:Test", "yes"), "ok", "ok"));
  return crash(op);
}

function bytes(s: string): Uint8Array { return Uint8Array.wrap(String.UTF8.encode(s)); }
function utf8(b: Uint8Array): string { return String.UTF8.decodeUnsafe(b.dataStart, b.length); }
function or(s: string | null): string { return s ? s : ""; }

function fail(arg: string[]): Outcome {
  const kind = arg[0], ms = I64.parseInt(arg[1]), text = arg[2];
  if (kind == "retry") return Outcome.retry(text);
  if (kind == "retry-after") return Outcome.retryAfter(text, ms);
  if (kind == "delay") return Outcome.delay(text, ms);
  if (kind == "permanent") return Outcome.permanent(text);
  if (kind == "reject") return Outcome.reject(text);
  if (kind == "pause") return Outcome.pause(text, ms);
  return Outcome.error(text);
}

function attributes(m: Message): string {
  const custom = section("conformance");
  return "id=" + m.id + "\njob=" + m.job + "\nqueue=" + m.queue + "\nattempt=" + m.attempt.toString() +
    "\nfailures=" + m.failures.toString() + "\ndelays=" + m.delays.toString() + "\nstalls=" + m.stalls.toString() +
    "\ninterruptions=" + m.interruptions.toString() + "\nmax_attempts=" + m.maxAttempts.toString() +
    "\nenqueued_at=" + m.enqueuedAt.toString() + "\ndeadline=" + (m.deadline > m.enqueuedAt ? "later" : "none") +
    "\nheaders=" + m.headers.join(",") + "\nheader=" + or(m.header("x-tag")) + "\nconfig=" + or(config("color")) +
    "\nsecret=" + or(secret("key")) + "\nsection=" + (custom ? utf8(custom) : "") +
    "\ntraceparent=" + or(m.traceparent) + "\nnone=" + (attribute("config.none") == null ? "absent" : "present") + "\n";
}

function big(m: Message, n: i32): Outcome | null {
  const piece = new Uint8Array(64 << 10).fill(120);
  for (; n > 0; n -= piece.length) {
    const failed = m.writeBytes(piece.subarray(0, min(n, piece.length)));
    if (failed) return failed;
  }
  return null;
}

function answer(n: i32, zero: string, one: string): string { return n < 0 ? answerName(n) : n ? one : zero; }

function get(): string {
  const value = kvGet("k");
  return answer(value.answer, value.text, "");
}

function kv(): string {
  const hour = 3600 * 1000;
  const answers = new Array<string>();
  answers.push(get());
  answers.push(answer(kvCreate("k", bytes("1"), hour), "created", "exists"));
  answers.push(answer(kvCreate("k", bytes("2"), hour), "created", "exists"));
  answers.push(get());
  answers.push(answer(kvPut("k", bytes("3")), "ok", ""));
  answers.push(get());
  answers.push(answer(kvDelete("k"), "ok", ""));
  answers.push(answer(kvDelete("k"), "ok", ""));
  return answers.join(",");
}

function sendOne(name: string, value: string): i32 {
  const o = new Outgoing("next", "conform", bytes("hello"));
  o.key = "k1";
  o.delay = 30000;
  o.headers.set(name, value);
  return send(o);
}

/** A call whose name begins with & is started, and answered after the last line. */
function calls(lines: string[]): string {
  const started = new Array<PendingCall>();
  let text = "";
  for (let i = 0; i < lines.length; i++) {
    const fields = lines[i].split("|");
    const name = fields[0], target = fields[1], body = bytes(fields[2]), ms = I64.parseInt(fields[3]);
    if (name.startsWith("&")) started.push(startCall(name.slice(1), target, body, ms));
    else text += answerLine(call(name, target, body, ms));
  }
  for (let i = 0; i < started.length; i++) text += answerLine(started[i].wait());
  return text;
}

function answerLine(value: Value): string { return answer(value.answer, value.text, "") + "\n"; }

function crash(op: string): Outcome | null {
  if (op == "panic") throw new Error("boom");
  if (op == "bounds") {
    const one = new Array<i32>(op.length - 5);
    return Outcome.error("read " + one[op.length].toString());
  }
  if (op == "trap") unreachable();
  if (op == "loop") {
    while (true) {}
  }
  if (op == "grow") {
    const hold = new Array<Uint8Array>();
    while (true) hold.push(new Uint8Array(1 << 20));
  }
  return Outcome.permanent("unknown operation " + op);
}
