/**
 * The SDK for handlers in AssemblyScript. It is one file without dependencies. Copy it into your project.
 *
 * A handler is a function that gets a message and returns null for success, or an Outcome:
 *
 *     import { Message, Outcome, run } from "./guesthand";
 *
 *     export function handle(): i64 { return run(onMessage); }
 *
 *     function onMessage(m: Message): Outcome | null {
 *       const order = m.decodeInt();
 *       if (order.error) return order.error;                  // not a number: permanent
 *       const failed = charge(order.value);
 *       if (failed) return failed.wrap("charge");             // still retry-after 30 s
 *       return m.write("charged");
 *     }
 *
 *     function charge(order: i64): Outcome | null {
 *       return busy() ? Outcome.retryAfter("the bank is busy", 30000) : null;
 *     }
 *
 * This is a native module. For a command, replace the function handle by
 * `export function _start(): void { runCommand(onMessage); }`. Build both with
 *
 *     asc handler.ts -O3 --runtime incremental -o handler.wasm
 *
 * AssemblyScript cannot catch exceptions, so functions return failures. Outcome.error() is an ordinary failure,
 * which the host retries with the backoff of its retry policy. The other functions of Outcome create failures with
 * another outcome. wrap() adds words before the text. To change the outcome and keep the text, call one of the
 * as...() methods. If the handler throws, the run ends as a retry, and the error text has the message and its
 * place in the source.
 *
 * Times are in milliseconds. fetch, send and the kv functions return Answer.NotGranted unless the host's
 * configuration allows them for this handler.
 */

/**
 * Passes the current message to onMessage and returns the outcome. Call it in the exported function
 * `handle`.
 */
export function run(onMessage: (m: Message) => Outcome | null): i64 {
  const o = finish(onMessage);
  return o.delay << 8 | o.code;
}

/**
 * Passes the current message to onMessage and exits with the outcome. Call it in `_start`. An exit code
 * holds only whole seconds, so delays are rounded up. A delay of more than 194 days becomes a retry.
 */
export function runCommand(onMessage: (m: Message) => Outcome | null): void {
  const o = finish(onMessage);
  const seconds = (o.delay + 999) / 1000;
  if (seconds >= 1 << 24) {
    writeError(o.wrap("the delay does not fit a command's exit code").text);
    host.proc_exit(1);
  }
  host.proc_exit(<u32>(seconds << 8 | o.code));
}

function finish(onMessage: (m: Message) => Outcome | null): Outcome {
  const o = onMessage(new Message());
  if (!o) return new Outcome(0, 0, "");
  if (o.text.length) writeError(o.text);
  return o;
}

function writeError(text: string): void {
  const b = String.UTF8.encode(text);
  host.error_write(changetype<usize>(b), b.byteLength);
}

/** What the host does with the message if the run did not succeed. */
export class Outcome {
  /** The text may be "". The delay is in milliseconds. */
  constructor(readonly code: u8, readonly delay: i64, readonly text: string) {}

  /** An ordinary failure, which the host retries after the policy's backoff. */
  static error(text: string): Outcome { return new Outcome(1, 0, text); }
  /** The same as error. */
  static retry(text: string = ""): Outcome { return new Outcome(1, 0, text); }
  /** A failure that the host retries after ms instead of the policy's backoff. 0 or less means the backoff. */
  static retryAfter(text: string, ms: i64): Outcome { return new Outcome(10, bounded(ms), text); }
  /**
   * Asks the host to run the message again after ms, which is at least 1 s. This does not count as a
   * failure.
   */
  static delay(text: string, ms: i64): Outcome { return new Outcome(11, bounded(ms), text); }
  /** A failure that a retry cannot fix. The message becomes a dead letter. */
  static permanent(text: string = ""): Outcome { return new Outcome(12, 0, text); }
  /** Leaves the message to the broker's own policy for rejected messages. */
  static reject(text: string = ""): Outcome { return new Outcome(13, 0, text); }
  /** Like delay, and this host also starts no other message of this job for ms. */
  static pause(text: string, ms: i64): Outcome { return new Outcome(14, bounded(ms), text); }

  /**
   * Returns the same outcome with words before its text. If there is no text, it uses the name of the
   * outcome.
   */
  wrap(context: string): Outcome {
    return new Outcome(this.code, this.delay, context + ": " + (this.text.length ? this.text : this.word));
  }

  /** These return another outcome with the same text. */
  asRetry(): Outcome { return Outcome.retry(this.text); }
  asRetryAfter(ms: i64): Outcome { return Outcome.retryAfter(this.text, ms); }
  asDelay(ms: i64): Outcome { return Outcome.delay(this.text, ms); }
  asPermanent(): Outcome { return Outcome.permanent(this.text); }
  asReject(): Outcome { return Outcome.reject(this.text); }
  asPause(ms: i64): Outcome { return Outcome.pause(this.text, ms); }

  /** The name of the outcome. */
  get word(): string {
    switch (this.code) {
      case 10: return "retry-after";
      case 11: return "delay";
      case 12: return "permanent";
      case 13: return "reject";
      case 14: return "pause";
    }
    return "retry";
  }
}

/** Limits a delay to what the result of `handle` can hold. The host refuses such a long delay. */
function bounded(ms: i64): i64 { return min(max(0, ms), <i64>1 << 54); }

/** A decoded value, or an error. */
export class Decoded<T> {
  constructor(readonly value: T, readonly error: Outcome | null) {}
}

/** The results of host calls. Negative ones are errors. */
export enum Answer {
  OK = 0,
  Absent = -1,
  NotGranted = -2,
  /** Too large, or over a quota. */
  TooLarge = -3,
  /** An I/O error. */
  Unavailable = -4,
  Malformed = -5,
  TimedOut = -6,
}

/** Returns the text for a negative answer. */
export function answerName(answer: i32): string {
  switch (answer) {
    case Answer.Absent: return "absent";
    case Answer.NotGranted: return "not granted";
    case Answer.TooLarge: return "too large";
    case Answer.Unavailable: return "not available";
    case Answer.Malformed: return "malformed";
    case Answer.TimedOut: return "timed out";
  }
  return "host error " + answer.toString();
}

/** Returns an unmarked failure if the answer is negative, or null. */
export function check(doing: string, answer: i32): Outcome | null {
  return answer < 0 ? Outcome.error(doing + ": " + answerName(answer)) : null;
}

/** The current message. Its methods read the values from the host. */
export class Message {
  /** The payload. */
  get payload(): Uint8Array {
    const b = new Uint8Array(host.payload_size());
    host.payload_read(b.dataStart, b.length, 0);
    return b;
  }

  /** The payload as text. */
  get text(): string { return decodeUTF8(this.payload); }

  /** Parses the payload as a decimal number. It skips a byte order mark. An error is permanent. */
  decodeInt(): Decoded<i64> {
    const b = this.payload;
    let start = b.length >= 3 && b[0] == 0xEF && b[1] == 0xBB && b[2] == 0xBF ? 3 : 0;
    const minus = b.length > start && b[start] == 45;
    if (minus) start++;
    let good = b.length > start;
    let n: u64 = 0;
    const most = <u64>i64.MAX_VALUE + (minus ? 1 : 0);
    for (let i = start; good && i < b.length; i++) {
      const digit = <u32>b[i] - 48;
      good = digit <= 9 && n <= (most - digit) / 10;
      n = n * 10 + digit;
    }
    if (!good) return new Decoded<i64>(0, Outcome.permanent("decode the payload: no decimal number"));
    return new Decoded<i64>(minus ? -(<i64>n) : <i64>n, null);
  }

  /** Appends text to the result, which the host uses if the run succeeds. */
  write(text: string): Outcome | null {
    return this.writeBytes(Uint8Array.wrap(String.UTF8.encode(text)));
  }
  /** Appends bytes to the result. */
  writeBytes(b: Uint8Array): Outcome | null {
    return check("write the result", host.result_write(b.dataStart, b.length));
  }

  /** The id of the message. It is the same in every run. */
  get id(): string { return attributeOr("id"); }
  /** The name of the job. */
  get job(): string { return attributeOr("job"); }
  /** The queue of the message. */
  get queue(): string { return attributeOr("queue"); }
  /** The NATS subject or routing key of the message, or else the job that it names. */
  get subject(): string { return attributeOr("subject"); }
  /** The number of this run, starting at 1. The next four count how earlier runs ended. */
  get attempt(): i32 { return <i32>number("attempt"); }
  get failures(): i32 { return <i32>number("failures"); }
  get delays(): i32 { return <i32>number("delays"); }
  get stalls(): i32 { return <i32>number("stalls"); }
  get interruptions(): i32 { return <i32>number("interruptions"); }
  /** The most failures that the message may have, or 0 if there is no limit. */
  get maxAttempts(): i32 { return <i32>number("max_attempts"); }
  /** The time when the message was sent, in Unix ms, or 0 if it is unknown. */
  get enqueuedAt(): i64 { return number("enqueued_at"); }
  /** The time when the host will stop this run, in Unix ms. See remaining(). */
  get deadline(): i64 { return number("deadline"); }
  /** The names of the message's headers. */
  get headers(): string[] {
    const names = attributeOr("headers");
    return names.length ? names.split("\n") : [];
  }
  /** The first value of a header. Upper and lower case compare as equal. */
  header(name: string): string | null { return attribute("header." + name); }
  /** The W3C trace context of the message. */
  get traceparent(): string | null { return attribute("traceparent"); }

  /** What setState has stored in this run or an earlier one. */
  get state(): Uint8Array {
    const b = new Uint8Array(4096);
    return b.slice(0, host.state_read(b.dataStart, b.length));
  }

  /**
   * Stores up to 4 KiB for the next run of this message, which may be on another host. The host keeps the
   * state if the handler returns a retry, retryAfter, delay or pause.
   */
  setState(b: Uint8Array): Outcome | null {
    return check("write the state", host.state_write(b.dataStart, b.length));
  }
}

/** A value from the handler's configuration. */
export function config(name: string): string | null { return attribute("config." + name); }

/** A secret from the handler's configuration. */
export function secret(name: string): string | null { return attribute("secret." + name); }

/** A custom section of this module. */
export function section(name: string): Uint8Array | null { return attributeBytes("section." + name); }

/** An attribute by its name in the ABI. */
export function attribute(name: string): string | null {
  const b = attributeBytes(name);
  return b ? decodeUTF8(b) : null;
}

function attributeBytes(name: string): Uint8Array | null {
  const key = String.UTF8.encode(name);
  let b = new Uint8Array(256);
  while (true) {
    const n = host.attribute_read(changetype<usize>(key), key.byteLength, b.dataStart, b.length);
    if (n < 0) return null;
    if (n <= b.length) return b.subarray(0, n);
    b = new Uint8Array(n);
  }
}

function attributeOr(name: string): string {
  const value = attribute(name);
  return value ? value : "";
}

function number(name: string): i64 {
  const digits = attributeOr(name);
  return digits.length ? I64.parseInt(digits) : 0;
}

function decodeUTF8(b: Uint8Array): string { return String.UTF8.decodeUnsafe(b.dataStart, b.length); }

/**
 * The time until the run's deadline. If the host is stopping, it is the time until the end of its drain.
 * At 0 or less, the handler should return at once.
 */
export function remaining(): i64 { return host.remaining(); }

/** The severity of a log line, with the values of Go's log/slog. */
export enum Level { Debug = -4, Info = 0, Warn = 4, Error = 8 }

/** Writes a line to the host's log. */
export function log(level: Level, text: string): void {
  const b = String.UTF8.encode(text);
  host.log_write(level, changetype<usize>(b), b.byteLength);
}

/** The headers of a request or message. */
export class Headers {
  private lines: string = "";
  private broken: bool = false;

  /**
   * Adds a header. If it contains a line break, or its name a colon, the request or message will be
   * refused as malformed.
   */
  set(name: string, value: string): Headers {
    this.broken = this.broken || !oneLine(name) || name.includes(":") || !oneLine(value);
    this.lines += "\n" + name + ": " + value;
    return this;
  }

  /** Returns a copy. */
  copy(): Headers {
    const h = new Headers();
    h.lines = this.lines;
    h.broken = this.broken;
    return h;
  }

  /** Returns the first line and the headers as bytes, or null if they are malformed. */
  head(first: string): ArrayBuffer | null {
    return this.broken || !oneLine(first) ? null : String.UTF8.encode(first + this.lines);
  }
}

function oneLine(s: string): bool { return !s.includes("\n") && !s.includes("\r"); }

/** The number of the response that the host has. */
let latestResponse: u32 = 0;

/**
 * An HTTP response. The host keeps only the latest response, so read what you need before the next
 * fetch or wait. Reading it later aborts the run.
 */
export class Response {
  private serial: u32 = ++latestResponse;

  /** The status, or a negative Answer if there was no response. */
  constructor(private what: string, readonly status: i32) {}

  private assertLatest(): void {
    if (this.serial != latestResponse) throw new Error("read a response before the next fetch or wait");
  }

  /** The value of a header. */
  header(name: string): string | null {
    if (this.status < 0) return null;
    this.assertLatest();
    const key = String.UTF8.encode(name);
    let b = new Uint8Array(256);
    while (true) {
      const n = host.http_header_read(changetype<usize>(key), key.byteLength, b.dataStart, b.length);
      if (n < 0) return null;
      if (n <= b.length) return decodeUTF8(b.subarray(0, n));
      b = new Uint8Array(n);
    }
  }

  /** The body. */
  get body(): Uint8Array {
    if (this.status < 0) return new Uint8Array(0);
    this.assertLatest();
    const b = new Uint8Array(max(0, host.http_body_size()));
    host.http_body_read(b.dataStart, b.length, 0);
    return b;
  }

  /** The body as text. */
  get text(): string { return decodeUTF8(this.body); }

  /**
   * Returns null if the status is below 400. For 429 and 503 with a Retry-After header, it returns a retryAfter. For
   * other statuses, or if there was no response, it returns an unmarked failure. So this is usually enough:
   *
   *     const failed = response.check();
   *     if (failed) return failed;
   */
  check(): Outcome | null {
    if (this.status < 0) return check(this.what, this.status);
    if (this.status < 400) return null;
    const text = "the server answered " + this.status.toString();
    if (this.status == 429 || this.status == 503) {
      // The host converts this header to whole seconds.
      const wait = this.header("Retry-After");
      if (wait) return Outcome.retryAfter(text, I64.parseInt(wait) * 1000);
    }
    return Outcome.error(text);
  }
}

/** Sends an HTTP request. See Response.check(). */
export function fetch(url: string, method: string = "GET", headers: Headers = new Headers(), body: Uint8Array = new Uint8Array(0)): Response {
  const what = method + " " + url;
  const head = headers.head(what);
  if (!head) return new Response(what, Answer.Malformed);
  return new Response(what, host.http_send(changetype<usize>(head), head.byteLength, body.dataStart, body.length));
}

/**
 * Starts an HTTP request and returns at once, so that several can be made at the same time:
 *
 *     const a = startFetch(first), b = startFetch(second);
 *     const page = a.wait().text;                     // read it before you wait for b
 */
export function startFetch(url: string, method: string = "GET", headers: Headers = new Headers(), body: Uint8Array = new Uint8Array(0)): Fetch {
  const what = method + " " + url;
  const head = headers.head(what);
  if (!head) return new Fetch(what, Answer.Malformed);
  return new Fetch(what, host.http_start(changetype<usize>(head), head.byteLength, body.dataStart, body.length));
}

/** A request that was started. The host cancels it if the handler returns before it has waited. */
export class Fetch {
  /** The id, or an Answer below 0. */
  constructor(private what: string, private id: i32) {}

  /** Waits for the response, with the same result as fetch. */
  wait(): Response { return new Response(this.what, this.id < 0 ? this.id : host.http_wait(this.id)); }
}

/**
 * Converts a Retry-After value to ms, at most a year. The value is seconds, or a date, which counts from `date`.
 * Returns 0 for other text. Response.check does not need it: the host converts that header.
 */
export function parseRetryAfter(value: string, date: string): i64 {
  const year: i64 = 365 * 24 * 3600;
  let seconds: i64 = value.length ? 0 : -1;
  for (let i = 0; i < value.length && seconds >= 0; i++) {
    const digit = value.charCodeAt(i) - 48;
    seconds = digit < 0 || digit > 9 ? -1 : min(year, seconds * 10 + digit);
  }
  if (seconds < 0) {
    const until = httpDate(value), now = httpDate(date);
    seconds = until < 0 || now < 0 ? 0 : max(0, until - now);
  }
  return min(year, seconds) * 1000;
}

/** Converts a date like "Sun, 06 Nov 1994 08:49:37 GMT" to Unix seconds. Returns -1 for other text. */
function httpDate(s: string): i64 {
  if (s.length != 29 || s.charAt(16) != " " || s.charAt(19) != ":" || s.charAt(22) != ":") return -1;
  const at = "JanFebMarAprMayJunJulAugSepOctNovDec".indexOf(s.substr(8, 3));
  const day = digits(s, 5), century = digits(s, 12), rest = digits(s, 14);
  const hour = digits(s, 17), minute = digits(s, 20), second = digits(s, 23);
  if (at < 0 || at % 3 || (day | century | rest | hour | minute | second) < 0) return -1;
  // Count the days since 1970. Years begin in March here, so that a leap day is the last day.
  const month = at / 3;
  const year: i64 = century * 100 + rest - (month < 2 ? 1 : 0);
  const days: i64 = 365 * year + year / 4 - year / 100 + year / 400 + (153 * ((month + 10) % 12) + 2) / 5 + day - 719469;
  return ((days * 24 + hour) * 60 + minute) * 60 + second;
}

function digits(s: string, i: i32): i64 {
  const a = s.charCodeAt(i) - 48, b = s.charCodeAt(i + 1) - 48;
  return a < 0 || a > 9 || b < 0 || b > 9 ? -1 : a * 10 + b;
}

/** The result of kvGet, awaitSignal and call. */
export class Value {
  /** The answer is OK. If it is negative, there are no bytes. */
  constructor(readonly answer: i32, readonly bytes: Uint8Array) {}
  get text(): string { return decodeUTF8(this.bytes); }
}

/**
 * Returns the value of a key. A key has up to 256 bytes. Each handler has its own keys, which all hosts
 * share.
 */
export function kvGet(key: string): Value {
  const k = String.UTF8.encode(key);
  let b = new Uint8Array(256);
  while (true) {
    const n = host.kv_get(changetype<usize>(k), k.byteLength, b.dataStart, b.length);
    if (n < 0) return new Value(n, new Uint8Array(0));
    if (n <= b.length) return new Value(Answer.OK, b.subarray(0, n));
    b = new Uint8Array(n);
  }
}

/** Stores a value for ttl ms, or without a limit if ttl is 0. Returns OK or a negative answer. */
export function kvPut(key: string, value: Uint8Array, ttl: i64 = 0): i32 {
  const k = String.UTF8.encode(key);
  return host.kv_put(changetype<usize>(k), k.byteLength, value.dataStart, value.length, ttl);
}

/**
 * Stores a value if the key does not exist. Returns 0 if it has stored the value, 1 if the key exists, or
 * a negative answer. If several runs try this at the same time, on any hosts, only one of them gets 0.
 */
export function kvCreate(key: string, value: Uint8Array, ttl: i64 = 0): i32 {
  const k = String.UTF8.encode(key);
  return host.kv_create(changetype<usize>(k), k.byteLength, value.dataStart, value.length, ttl);
}

/** Deletes a key. Returns OK, Absent or another negative answer. */
export function kvDelete(key: string): i32 {
  const k = String.UTF8.encode(key);
  return host.kv_delete(changetype<usize>(k), k.byteLength);
}

/**
 * Waits until `guesthand signal` or the API sends the signal with this name, and returns its payload. After
 * timeout ms the answer is TimedOut. The handler must be durable, and needs no worker while it waits.
 */
export function awaitSignal(name: string, timeout: i64): Value {
  const text = String.UTF8.encode(name);
  let b = new Uint8Array(256);
  while (true) {
    const n = host.signal_await(changetype<usize>(text), text.byteLength, b.dataStart, b.length, timeout);
    if (n < 0) return new Value(n, new Uint8Array(0));
    if (n <= b.length) return new Value(Answer.OK, b.subarray(0, n));
    b = new Uint8Array(n);
  }
}

/** A message that the host sends if the run succeeds. */
export class Outgoing {
  /** The broker drops a second message with the same key. */
  key: string = "";
  /** The time before the first run, in ms. */
  delay: i64 = 0;
  headers: Headers = new Headers();

  constructor(readonly queue: string, readonly job: string, readonly payload: Uint8Array) {}
}

/**
 * Passes a message to the host. If this run succeeds, the host sends the message before it acknowledges
 * the current one. If the run fails, the message is dropped. Returns OK or a negative answer.
 */
export function send(o: Outgoing): i32 {
  const lines = o.headers.copy();
  if (o.key.length) lines.set("Key", o.key);
  if (o.delay > 0) lines.set("Delay", o.delay.toString() + "ms");
  const head = lines.head(o.queue + " " + o.job);
  if (!head) return Answer.Malformed;
  return host.message_send(changetype<usize>(head), head.byteLength, o.payload.dataStart, o.payload.length);
}

/**
 * Makes a call of any capability that the host has, and returns its answer. abi/ABI.md lists the names, and says what
 * target, body and ms mean for each.
 */
export function call(name: string, target: string = "", body: Uint8Array = new Uint8Array(0), ms: i64 = 0): Value {
  return startCall(name, target, body, ms).wait();
}

/** Starts a call and returns at once, so that several can run at the same time. */
export function startCall(name: string, target: string = "", body: Uint8Array = new Uint8Array(0), ms: i64 = 0): PendingCall {
  const n = String.UTF8.encode(name), t = String.UTF8.encode(target);
  return new PendingCall(host.call_start(changetype<usize>(n), n.byteLength, changetype<usize>(t), t.byteLength, body.dataStart, body.length, ms));
}

/** A call that was started. */
export class PendingCall {
  /** The id, or an Answer below 0. */
  constructor(private id: i32) {}

  /** Waits for the answer, with the same result as call. */
  wait(): Value {
    let b = new Uint8Array(256);
    while (true) {
      const n = this.id < 0 ? this.id : host.call_wait(this.id, b.dataStart, b.length);
      if (n < 0) return new Value(n, new Uint8Array(0));
      if (n <= b.length) return new Value(Answer.OK, b.subarray(0, n));
      b = new Uint8Array(n);
    }
  }
}

namespace host {
  @external("guesthand_v1", "payload_size") export declare function payload_size(): i32;
  @external("guesthand_v1", "payload_read") export declare function payload_read(dst: usize, len: i32, offset: i32): i32;
  @external("guesthand_v1", "attribute_read") export declare function attribute_read(name: usize, nameLen: i32, dst: usize, len: i32): i32;
  @external("guesthand_v1", "result_write") export declare function result_write(ptr: usize, len: i32): i32;
  @external("guesthand_v1", "error_write") export declare function error_write(ptr: usize, len: i32): i32;
  @external("guesthand_v1", "log_write") export declare function log_write(level: i32, ptr: usize, len: i32): void;
  @external("guesthand_v1", "remaining") export declare function remaining(): i64;
  @external("guesthand_v1", "state_read") export declare function state_read(dst: usize, len: i32): i32;
  @external("guesthand_v1", "state_write") export declare function state_write(ptr: usize, len: i32): i32;
  @external("guesthand_v1", "http_send") export declare function http_send(head: usize, headLen: i32, body: usize, bodyLen: i32): i32;
  @external("guesthand_v1", "http_start") export declare function http_start(head: usize, headLen: i32, body: usize, bodyLen: i32): i32;
  @external("guesthand_v1", "http_wait") export declare function http_wait(id: i32): i32;
  @external("guesthand_v1", "http_header_read") export declare function http_header_read(name: usize, nameLen: i32, dst: usize, len: i32): i32;
  @external("guesthand_v1", "http_body_size") export declare function http_body_size(): i32;
  @external("guesthand_v1", "http_body_read") export declare function http_body_read(dst: usize, len: i32, offset: i32): i32;
  @external("guesthand_v1", "kv_get") export declare function kv_get(key: usize, keyLen: i32, dst: usize, len: i32): i32;
  @external("guesthand_v1", "kv_put") export declare function kv_put(key: usize, keyLen: i32, val: usize, valLen: i32, ttl: i64): i32;
  @external("guesthand_v1", "kv_create") export declare function kv_create(key: usize, keyLen: i32, val: usize, valLen: i32, ttl: i64): i32;
  @external("guesthand_v1", "kv_delete") export declare function kv_delete(key: usize, keyLen: i32): i32;
  @external("guesthand_v1", "signal_await") export declare function signal_await(name: usize, nameLen: i32, dst: usize, len: i32, timeout: i64): i32;
  @external("guesthand_v1", "message_send") export declare function message_send(head: usize, headLen: i32, body: usize, bodyLen: i32): i32;
  @external("guesthand_v1", "call_start") export declare function call_start(name: usize, nameLen: i32, target: usize, targetLen: i32, body: usize, bodyLen: i32, ms: i64): i32;
  @external("guesthand_v1", "call_wait") export declare function call_wait(id: i32, dst: usize, len: i32): i32;
  @external("wasi_snapshot_preview1", "proc_exit") export declare function proc_exit(code: u32): void;
}
