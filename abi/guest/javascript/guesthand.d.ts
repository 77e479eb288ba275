// The types of everything that a handler in JavaScript or TypeScript can use besides the language itself, which is that of Node 22.
// A handler is a module with a default export of type guesthand.Handler. Times are in milliseconds.

declare namespace guesthand {
  /** The counts of a cohort at its end. */
  interface EndedCohort {
    id: string;
    name: string;
    state: "done" | "cancelled" | "expired";
    total: number;
    waiting: number;
    succeeded: number;
    dead: number;
    cancelled: number;
  }

  /** A member of a cohort. */
  interface Member {
    readonly number: number;
    readonly state: "waiting" | "succeeded" | "dead" | "cancelled";
    readonly id: string;
    readonly job: string;
    readonly error: string;
    /** The result of its successful run. One over 1 MiB is not kept, and throws a HostError "too large". */
    readonly bytes: Uint8Array;
    readonly text: string;
    /** The result, parsed as JSON, or null if it is empty. */
    json(): any;
  }

  type Data = string | ArrayBuffer | ArrayBufferView;

  /**
   * The return value is the result of the run. Text and bytes are used as they are. Other values become
   * JSON.
   */
  type Handler = (message: Message) => unknown | Promise<unknown>;

  /** The current message. */
  interface Message {
    /** The payload as bytes. */
    readonly bytes: Uint8Array;
    /** The payload as text. */
    readonly text: string;
    /** The payload, parsed as JSON. An error is permanent. */
    json(): any;
    /** Appends to the result, which the host uses if the run succeeds. */
    write(value: unknown): void;

    /** The id of the message. It is the same in every run. */
    readonly id: string;
    /** The name of the job. */
    readonly job: string;
    /** The queue of the message. */
    readonly queue: string;
    /** The NATS subject or routing key of the message, or else the job that it names. */
    readonly subject: string;
    /** The number of this run, starting at 1. The next four count how earlier runs ended. */
    readonly attempt: number;
    readonly failures: number;
    readonly delays: number;
    readonly stalls: number;
    readonly interruptions: number;
    /** The most failures that the message may have, or 0 if there is no limit. */
    readonly maxAttempts: number;
    /** The time when the message was sent, or null if it is unknown. */
    readonly enqueuedAt: Date | null;
    /** The time when the host will stop this run. See guesthand.remaining(). */
    readonly deadline: Date | null;
    /** The id of the cohort that the message is a member of. */
    readonly cohort: string | undefined;
    /** For a closing message: how its cohort has ended. */
    readonly endedCohort: EndedCohort | undefined;
    /** The names of the message's headers. */
    readonly headers: string[];
    /** The first value of a header. Upper and lower case compare as equal. */
    header(name: string): string | undefined;
    /** The W3C trace context of the message. */
    readonly traceparent: string | undefined;

    /**
     * What this run or an earlier run of this message has stored, or "". Set it to store up to 4 KiB for the
     * next run, which may be on another host. The host keeps the state if the run ends in a retry,
     * retryAfter, delay or pause.
     */
    get state(): string;
    set state(value: Data);
    readonly stateBytes: Uint8Array;
  }

  type Reason = string | Error | null | undefined;

  /** Errors that tell the host what to do with the message. Throw or return them. */
  interface Outcome extends Error {
    readonly code: number;
    readonly delay: number;
  }

  /** The result of guesthand.sql. */
  interface SQLResult<Row = Record<string, any>> {
    /** If two columns have the same name, a row has the later one. */
    rows: Row[];
    /** The names of the columns, in their order. */
    columns: string[];
    /** How many rows the statement has returned or changed. */
    count: number;
  }

  /** An error that PostgreSQL has reported. */
  interface SQLError extends Error {
    /** The SQLSTATE, such as "23505" for a unique violation. */
    readonly code: string;
    readonly detail: string | undefined;
    readonly hint: string | undefined;
    readonly table: string | undefined;
    readonly column: string | undefined;
    readonly constraint: string | undefined;
  }
}

declare const guesthand: {
  /**
   * An ordinary failure, which the host retries after the policy's backoff. All errors do this, so use it
   * only to replace another outcome.
   */
  retry(reason?: guesthand.Reason, options?: { cause: unknown }): guesthand.Outcome;
  /** A failure that the host retries after ms instead of the policy's backoff. 0 or less means the backoff. */
  retryAfter(reason: guesthand.Reason, ms: number, options?: { cause: unknown }): guesthand.Outcome;
  /**
   * Asks the host to run the message again after ms, which is at least 1 s. This does not count as a
   * failure.
   */
  delay(reason: guesthand.Reason, ms: number, options?: { cause: unknown }): guesthand.Outcome;
  /** A failure that a retry cannot fix. The message becomes a dead letter. */
  permanent(reason?: guesthand.Reason, options?: { cause: unknown }): guesthand.Outcome;
  /** Leaves the message to the broker's own policy for rejected messages. */
  reject(reason?: guesthand.Reason, options?: { cause: unknown }): guesthand.Outcome;
  /** Like delay, and this host also starts no other message of this job for ms. */
  pause(reason: guesthand.Reason, ms: number, options?: { cause: unknown }): guesthand.Outcome;

  readonly Outcome: Function;
  /** An error of a host call. `answer` is "not granted", "too large", "timed out" and so on. */
  readonly HostError: {
    new (doing: string, code: number): Error & { readonly code: number; readonly answer: string };
  };

  /** A response with a status of 400 or more. */
  readonly ResponseError: { new (status: number): Error & { readonly status: number } };

  /** A value from the handler's configuration. It also works at the top level of the script. */
  config(name: string): string | undefined;
  /** A secret from the handler's configuration. */
  secret(name: string): string | undefined;
  /** A custom section of this module. */
  section(name: string): Uint8Array | undefined;
  /** Returns a hash of text or bytes, or an HMAC if there is a key. */
  digest(
    hash: "md5" | "sha1" | "sha256" | "sha384" | "sha512",
    data: guesthand.Data,
    key?: guesthand.Data,
  ): Uint8Array;
  /** An attribute by its name in the ABI. */
  attribute(name: string): string | undefined;
  /** The time until the run's deadline. If the host is stopping, it is the time until the end of its drain. */
  remaining(): number;

  /**
   * Makes an HTTP request and waits for the response. The whole script stands still meanwhile. It throws a HostError if
   * there is no response. A body that is neither text nor bytes becomes JSON.
   * @deprecated Use the global fetch, which can make several requests at the same time.
   */
  fetch(url: string, options?: { method?: string; headers?: Record<string, string>; body?: unknown }): GuesthandResponse;
  /**
   * Converts a Retry-After value to ms, at most a year. The value is seconds, or a date, which counts from `date`.
   * Returns 0 for other text.
   * @deprecated The host converts the header of a response to seconds, and check() uses it.
   */
  parseRetryAfter(value: string, date?: string): number;

  /** Passes a message to the host, which sends it if this run succeeds. If the run fails, the message is dropped. */
  send(message: {
    queue: string;
    job: string;
    payload?: unknown;
    key?: string;
    delay?: number;
    priority?: "high" | "normal" | "low";
    /** The id of a cohort that the message joins. */
    cohort?: string;
    headers?: Record<string, string>;
  }): void;

  /**
   * Sends messages at once, and returns when their brokers have confirmed them. They stay sent however the run ends, so a retry
   * may send them again; a durable run does not. After an error, any of them may have left.
   */
  sendNow(...messages: Parameters<typeof guesthand.send>[0][]): void;

  /**
   * Opens a cohort if this run succeeds, and returns its id for `send`. The closing message is sent when all members have
   * ended, or after the timeout (7 days). With `hold`, it also waits until dead letters are replayed.
   */
  openCohort(
    closing: { queue: string; job: string; payload?: unknown; priority?: "high" | "normal" | "low"; cohort?: string; headers?: Record<string, string> },
    options?: { name?: string; timeout?: number; hold?: boolean },
  ): string;

  /** The members of the cohort that this message closes or belongs to, in the order in which they were added. */
  cohortMembers(id: string, options?: { state?: guesthand.Member["state"] }): IterableIterator<guesthand.Member>;

  /**
   * Waits until `guesthand signal` or the API sends the signal with this name, and returns its payload, or undefined
   * after ms. The handler must be durable. The whole script stands still meanwhile, and needs no worker.
   */
  awaitSignal(name: string, ms: number): string | undefined;

  /**
   * Reports how far the run is, for the API, `guesthand send --wait` and the dashboard. fraction goes from 0 to 1, and is
   * null if it is not known. The host keeps 256 bytes of the text.
   */
  progress(fraction: number | null, text?: string): void;

  /**
   * Makes a call of any capability that the host has, and returns its answer. abi/ABI.md lists the names, and says what
   * the options mean for each. The whole script stands still meanwhile.
   */
  call(name: string, options?: { target?: string | Uint8Array; body?: unknown; ms?: number }): Uint8Array;

  /**
   * Runs one statement in the handler's database, with values for $1, $2 and so on. The whole script stands still
   * meanwhile. For a transaction, run BEGIN and COMMIT.
   *
   * Values go in and come out as null, boolean, number, string, Date, Uint8Array, array, and parsed JSON. An integer
   * that a number cannot hold comes as a bigint. numeric and all other types come as strings.
   */
  sql<Row = Record<string, any>>(text: string, values?: readonly unknown[]): guesthand.SQLResult<Row>;
  /** The same as a tag: guesthand.sql`SELECT name FROM products WHERE id = ${id}`. */
  sql<Row = Record<string, any>>(text: TemplateStringsArray, ...values: unknown[]): guesthand.SQLResult<Row>;
  readonly SQLError: abstract new (...args: never) => guesthand.SQLError;

  /** Values by key. A key has up to 256 bytes. Each handler has its own keys, which all hosts share. */
  readonly kv: {
    get(key: guesthand.Data): Uint8Array | undefined;
    getText(key: guesthand.Data): string | undefined;
    put(key: guesthand.Data, value: unknown, options?: { ttl?: number }): void;
    /**
     * Stores a value if the key does not exist, and returns whether it did. If several runs try this at
     * the same time, on any hosts, only one of them gets true.
     */
    create(key: guesthand.Data, value: unknown, options?: { ttl?: number }): boolean;
    /** Deletes a key, and returns whether it existed. */
    delete(key: guesthand.Data): boolean;
  };

  readonly log: {
    debug(...values: unknown[]): void;
    info(...values: unknown[]): void;
    warn(...values: unknown[]): void;
    error(...values: unknown[]): void;
  };
};

/** @deprecated The result of guesthand.fetch. The global fetch has Response. */
interface GuesthandResponse {
  readonly status: number;
  /** True if the status is below 400. */
  readonly ok: boolean;
  readonly bytes: Uint8Array;
  readonly text: string;
  json(): any;
  /** The value of a header. Only the latest response of guesthand.fetch has headers. */
  header(name: string): string | undefined;
  /** Like check of Response. */
  check(): this;
}

/** @deprecated Use guesthand.Data. */
type Data = guesthand.Data;
/** @deprecated Use guesthand.Handler. */
type Handler = guesthand.Handler;
/** @deprecated Use guesthand.Message. */
interface Message extends guesthand.Message {}
/** @deprecated Use guesthand.Reason. */
type Reason = guesthand.Reason;
/** @deprecated Use guesthand.Outcome. */
interface GuesthandOutcome extends guesthand.Outcome {}

// ---- The web's API. `guesthand build` adds URL, Blob and other larger parts only to scripts that use them.

/** The body of a request or response. Other objects become JSON. */
type BodyInit = string | ArrayBuffer | ArrayBufferView | URLSearchParams | FormData | Blob | ReadableStream | object;
type HeadersInit = Headers | Record<string, string> | Iterable<readonly [string, string]>;

interface RequestInit {
  redirect?: "follow" | "manual" | "error";
  duplex?: "half";
  method?: string;
  headers?: HeadersInit;
  body?: BodyInit | null;
  /** Cancels the request. */
  signal?: AbortSignal | null;
}

interface ResponseInit {
  status?: number;
  statusText?: string;
  headers?: HeadersInit;
}

/**
 * Makes an HTTP request. The promise is rejected if there is no response. The host sends up to 16
 * requests at the same time, and cancels the unfinished ones when the handler's promise is settled.
 */
declare function fetch(input: string | URL | Request, init?: RequestInit): Promise<Response>;

declare class Headers implements Iterable<[string, string]> {
  constructor(init?: HeadersInit);
  append(name: string, value: string): void;
  delete(name: string): void;
  /** Upper and lower case compare as equal. Several values are joined with commas. */
  get(name: string): string | null;
  getSetCookie(): string[];
  has(name: string): boolean;
  set(name: string, value: string): void;
  forEach(call: (value: string, name: string, headers: Headers) => void): void;
  entries(): IterableIterator<[string, string]>;
  keys(): IterableIterator<string>;
  values(): IterableIterator<string>;
  [Symbol.iterator](): IterableIterator<[string, string]>;
}

interface Body {
  readonly headers: Headers;
  readonly body: ReadableStream<Uint8Array> | null;
  readonly bodyUsed: boolean;
  text(): Promise<string>;
  json(): Promise<any>;
  bytes(): Promise<Uint8Array>;
  arrayBuffer(): Promise<ArrayBuffer>;
  blob(): Promise<Blob>;
  formData(): Promise<FormData>;
}

interface Request extends Body {}
declare class Request {
  constructor(input: string | URL | Request, init?: RequestInit);
  readonly method: string;
  readonly url: string;
  readonly signal: AbortSignal;
  readonly redirect: "follow" | "manual" | "error";
  clone(): Request;
}

interface Response extends Body {}
declare class Response {
  constructor(body?: BodyInit | null, init?: ResponseInit);
  readonly status: number;
  readonly statusText: string;
  /** True if the status is 200 to 299. */
  readonly ok: boolean;
  /** The URL after redirects. */
  readonly url: string;
  readonly redirected: boolean;
  clone(): Response;
  /**
   * Returns the response if the status is below 400. For 429 and 503 with a Retry-After header, it throws a
   * retryAfter. For other statuses it throws a ResponseError, which is an ordinary failure.
   */
  check(): this;
  static json(value: unknown, init?: ResponseInit): Response;
  static error(): Response;
  static redirect(url: string | URL, status?: number): Response;
}

declare class Event {
  constructor(type: string, options?: { cancelable?: boolean });
  readonly type: string;
  readonly target: EventTarget | null;
  readonly defaultPrevented: boolean;
  preventDefault(): void;
  stopImmediatePropagation(): void;
}
declare class CustomEvent<T = any> extends Event {
  constructor(type: string, options?: { cancelable?: boolean; detail?: T });
  readonly detail: T;
}
type Listener = ((event: any) => void) | { handleEvent(event: any): void };
declare class EventTarget {
  addEventListener(type: string, listener: Listener | null, options?: { once?: boolean; signal?: AbortSignal }): void;
  removeEventListener(type: string, listener: Listener | null): void;
  dispatchEvent(event: Event): boolean;
}
declare class AbortSignal extends EventTarget {
  readonly aborted: boolean;
  readonly reason: any;
  onabort: ((event: Event) => void) | null;
  throwIfAborted(): void;
  static abort(reason?: any): AbortSignal;
  static any(signals: Iterable<AbortSignal>): AbortSignal;
  static timeout(ms: number): AbortSignal;
}
declare class AbortController {
  readonly signal: AbortSignal;
  abort(reason?: any): void;
}
declare class DOMException extends Error {
  constructor(message?: string, name?: string);
  readonly code: number;
}

declare class URL {
  constructor(url: string | URL, base?: string | URL);
  href: string;
  readonly origin: string;
  protocol: string;
  username: string;
  password: string;
  host: string;
  hostname: string;
  port: string;
  pathname: string;
  search: string;
  readonly searchParams: URLSearchParams;
  hash: string;
  toString(): string;
  toJSON(): string;
  static canParse(url: string | URL, base?: string | URL): boolean;
  static parse(url: string | URL, base?: string | URL): URL | null;
}
declare class URLSearchParams implements Iterable<[string, string]> {
  constructor(init?: string | URLSearchParams | Record<string, string> | Iterable<readonly [string, string]>);
  readonly size: number;
  append(name: string, value: string): void;
  delete(name: string, value?: string): void;
  get(name: string): string | null;
  getAll(name: string): string[];
  has(name: string, value?: string): boolean;
  set(name: string, value: string): void;
  sort(): void;
  toString(): string;
  forEach(call: (value: string, name: string) => void): void;
  entries(): IterableIterator<[string, string]>;
  keys(): IterableIterator<string>;
  values(): IterableIterator<string>;
  [Symbol.iterator](): IterableIterator<[string, string]>;
}

declare class Blob {
  constructor(parts?: Iterable<string | ArrayBuffer | ArrayBufferView | Blob>, options?: { type?: string });
  readonly size: number;
  readonly type: string;
  arrayBuffer(): Promise<ArrayBuffer>;
  bytes(): Promise<Uint8Array>;
  text(): Promise<string>;
  slice(start?: number, end?: number, type?: string): Blob;
  stream(): ReadableStream<Uint8Array>;
}
declare class File extends Blob {
  constructor(
    parts: Iterable<string | ArrayBuffer | ArrayBufferView | Blob>,
    name: string,
    options?: { type?: string; lastModified?: number },
  );
  readonly name: string;
  readonly lastModified: number;
}
declare class FormData implements Iterable<[string, string | File]> {
  append(name: string, value: string | Blob, filename?: string): void;
  delete(name: string): void;
  get(name: string): string | File | null;
  getAll(name: string): (string | File)[];
  has(name: string): boolean;
  set(name: string, value: string | Blob, filename?: string): void;
  entries(): IterableIterator<[string, string | File]>;
  [Symbol.iterator](): IterableIterator<[string, string | File]>;
}

interface ReadableStreamReader<T> {
  read(): Promise<{ done: false; value: T } | { done: true; value?: undefined }>;
  cancel(reason?: any): Promise<void>;
  releaseLock(): void;
}
declare class ReadableStream<T = any> implements AsyncIterable<T> {
  constructor(
    source?: { start?(controller: any): any; pull?(controller: any): any; cancel?(reason: any): any },
    strategy?: object,
  );
  readonly locked: boolean;
  cancel(reason?: any): Promise<void>;
  getReader(): ReadableStreamReader<T>;
  pipeThrough<R>(transform: { readable: ReadableStream<R>; writable: WritableStream<T> }): ReadableStream<R>;
  pipeTo(target: WritableStream<T>): Promise<void>;
  tee(): [ReadableStream<T>, ReadableStream<T>];
  [Symbol.asyncIterator](): AsyncIterableIterator<T>;
}
declare class WritableStream<T = any> {
  constructor(
    sink?: {
      start?(controller: any): any;
      write?(chunk: T, controller: any): any;
      close?(): any;
      abort?(reason: any): any;
    },
    strategy?: object,
  );
  readonly locked: boolean;
  getWriter(): {
    write(chunk: T): Promise<void>;
    close(): Promise<void>;
    abort(reason?: any): Promise<void>;
    releaseLock(): void;
  };
  close(): Promise<void>;
}
declare class TransformStream<I = any, O = any> {
  constructor(transformer?: {
    start?(controller: any): any;
    transform?(chunk: I, controller: any): any;
    flush?(controller: any): any;
  });
  readonly readable: ReadableStream<O>;
  readonly writable: WritableStream<I>;
}

declare class TextEncoderStream {
  readonly readable: ReadableStream<Uint8Array>;
  readonly writable: WritableStream<string>;
}
declare class TextDecoderStream {
  constructor(label?: string, options?: { fatal?: boolean; ignoreBOM?: boolean });
  readonly readable: ReadableStream<string>;
  readonly writable: WritableStream<Uint8Array>;
}
declare class CompressionStream {
  constructor(format: "gzip" | "deflate" | "deflate-raw");
  readonly readable: ReadableStream<Uint8Array>;
  readonly writable: WritableStream<Uint8Array>;
}
declare class DecompressionStream {
  constructor(format: "gzip" | "deflate" | "deflate-raw");
  readonly readable: ReadableStream<Uint8Array>;
  readonly writable: WritableStream<Uint8Array>;
}
declare class ByteLengthQueuingStrategy {
  constructor(options: { highWaterMark: number });
  readonly highWaterMark: number;
}
declare class CountQueuingStrategy {
  constructor(options: { highWaterMark: number });
  readonly highWaterMark: number;
}
declare const ReadableStreamDefaultReader: new <T>(stream: ReadableStream<T>) => ReturnType<typeof stream.getReader>;
declare const WritableStreamDefaultWriter: new <T>(stream: WritableStream<T>) => ReturnType<typeof stream.getWriter>;
declare const ReadableStreamBYOBReader: new (stream: ReadableStream<Uint8Array>) => object;
// Streams make the instances of these classes.
declare const ReadableByteStreamController: Function;
declare const ReadableStreamBYOBRequest: Function;
declare const ReadableStreamDefaultController: Function;
declare const TransformStreamDefaultController: Function;
declare const WritableStreamDefaultController: Function;

declare class MessageEvent extends Event {
  readonly data: any;
}
declare class MessagePort extends EventTarget {
  onmessage: ((event: MessageEvent) => void) | null;
  postMessage(value: unknown): void;
  close(): void;
}
declare class MessageChannel {
  readonly port1: MessagePort;
  readonly port2: MessagePort;
}

declare class TextEncoder {
  readonly encoding: "utf-8";
  encode(text?: string): Uint8Array;
  encodeInto(text: string, target: Uint8Array): { read: number; written: number };
}
/** Knows utf-8, utf-16le and windows-1252. */
declare class TextDecoder {
  constructor(encoding?: string, options?: { fatal?: boolean; ignoreBOM?: boolean });
  readonly encoding: string;
  decode(data?: ArrayBuffer | ArrayBufferView, options?: { stream?: boolean }): string;
}
declare function atob(text: string): string;
declare function btoa(text: string): string;

declare class CryptoKey {
  private constructor();
  readonly type: "secret" | "private" | "public";
  readonly extractable: boolean;
  readonly algorithm: { name: string; hash?: { name: string }; length?: number; namedCurve?: string };
  readonly usages: string[];
}
type HashName = "SHA-1" | "SHA-256" | "SHA-384" | "SHA-512";
type HMAC = { name: "HMAC"; hash: HashName | { name: HashName }; length?: number };
type KeyPairAlgorithm =
  | { name: "RSASSA-PKCS1-v1_5" | "RSA-PSS" | "RSA-OAEP"; hash: HashName | { name: HashName } }
  | { name: "ECDSA" | "ECDH"; namedCurve: "P-256" | "P-384" | "P-521" }
  | SubtleCrypto.Named<"Ed25519">;
type SignAlgorithm =
  | SubtleCrypto.Named<"HMAC" | "RSASSA-PKCS1-v1_5" | "Ed25519">
  | { name: "RSA-PSS"; saltLength: number }
  | { name: "ECDSA"; hash: HashName | { name: HashName } };
declare namespace SubtleCrypto {
  type Named<Name> = Name | { name: Name };
  type Bytes = ArrayBuffer | ArrayBufferView;
  type Format = "raw" | "jwk" | "pkcs8" | "spki";
  type Usage = "sign" | "verify" | "encrypt" | "decrypt" | "deriveBits" | "deriveKey" | "wrapKey" | "unwrapKey";
  type Rights = [extractable: boolean, usages: Usage[]];
  type AES = "AES-GCM" | "AES-CBC" | "AES-CTR";
  type Secret = HMAC | { name: AES; length: number };
  type Key = Secret | KeyPairAlgorithm | Named<AES | "PBKDF2" | "HKDF">;
  type Cipher =
    | { name: "AES-GCM"; iv: Bytes; additionalData?: Bytes; tagLength?: number }
    | { name: "AES-CBC"; iv: Bytes }
    | { name: "AES-CTR"; counter: Bytes; length: number }
    | { name: "RSA-OAEP"; label?: Bytes }
    | "RSA-OAEP";
  type Derivation =
    | { name: "PBKDF2"; hash: Named<HashName>; salt: Bytes; iterations: number }
    | { name: "HKDF"; hash: Named<HashName>; salt: Bytes; info: Bytes }
    | { name: "ECDH"; public: CryptoKey };
  interface Methods {
    digest(hash: Named<HashName>, data: Bytes): Promise<ArrayBuffer>;
    importKey(format: Format, key: any, algorithm: Key, ...rights: Rights): Promise<CryptoKey>;
    exportKey(format: Format, key: CryptoKey): Promise<any>;
    generateKey(algorithm: Secret, ...rights: Rights): Promise<CryptoKey>;
    /** It cannot generate RSA keys. */
    generateKey(algorithm: KeyPairAlgorithm, ...rights: Rights): Promise<Record<"publicKey" | "privateKey", CryptoKey>>;
    sign(algorithm: SignAlgorithm, key: CryptoKey, data: Bytes): Promise<ArrayBuffer>;
    verify(
      algorithm: SignAlgorithm,
      key: CryptoKey,
      signature: Bytes,
      data: Bytes,
    ): Promise<boolean>;
    encrypt(algorithm: Cipher, key: CryptoKey, data: Bytes): Promise<ArrayBuffer>;
    decrypt(algorithm: Cipher, key: CryptoKey, data: Bytes): Promise<ArrayBuffer>;
    deriveBits(algorithm: Derivation, key: CryptoKey, bits?: number | null): Promise<ArrayBuffer>;
    deriveKey(algorithm: Derivation, key: CryptoKey, wanted: Key, ...rights: Rights): Promise<CryptoKey>;
    wrapKey(format: Format, key: CryptoKey, wrapper: CryptoKey, algorithm: Cipher): Promise<ArrayBuffer>;
    unwrapKey(
      format: Format, data: Bytes, wrapper: CryptoKey, algorithm: Cipher, wanted: Key, ...rights: Rights
    ): Promise<CryptoKey>;
  }
}
declare const crypto: {
  randomUUID(): string;
  getRandomValues<T extends ArrayBufferView>(array: T): T;
  readonly subtle: SubtleCrypto.Methods;
};

declare function structuredClone<T>(value: T): T;
declare function queueMicrotask(call: () => void): void;
interface Timer {
  refresh(): this;
  ref(): this;
  unref(): this;
  hasRef(): boolean;
  [Symbol.toPrimitive](): number;
}
declare function setTimeout<A extends any[]>(call: (...args: A) => void, ms?: number, ...args: A): Timer;
declare function setInterval<A extends any[]>(call: (...args: A) => void, ms?: number, ...args: A): Timer;
declare function setImmediate<A extends any[]>(call: (...args: A) => void, ...args: A): Timer;
declare function clearTimeout(timer: Timer | number | undefined): void;
declare function clearInterval(timer: Timer | number | undefined): void;
declare function clearImmediate(timer: Timer | number | undefined): void;
declare const performance: { now(): number; readonly timeOrigin: number };
declare const self: typeof globalThis;

/** Writes to the host's log. */
declare const console: {
  debug(...values: unknown[]): void;
  log(...values: unknown[]): void;
  info(...values: unknown[]): void;
  warn(...values: unknown[]): void;
  error(...values: unknown[]): void;
  dir(value: unknown): void;
  trace(...values: unknown[]): void;
  assert(condition: unknown, ...values: unknown[]): void;
  group(...values: unknown[]): void;
  groupCollapsed(...values: unknown[]): void;
  groupEnd(): void;
  table(value: unknown): void;
  time(label?: string): void;
  count(label?: string): void;
  countReset(label?: string): void;
  timeLog(label?: string, ...values: unknown[]): void;
  timeEnd(label?: string): void;
};

// ---- WebAssembly, for the modules that `guesthand build` finds

declare namespace WebAssembly {
  type Imports = Record<string, Record<string, unknown>>;
  class Module {
    constructor(bytes: ArrayBuffer | ArrayBufferView);
    static exports(module: Module): { name: string; kind: string }[];
    static imports(module: Module): { module: string; name: string; kind: string }[];
  }
  class Instance {
    constructor(module: Module, imports?: Imports);
    readonly exports: Record<string, unknown>;
  }
  class Memory {
    constructor(pages: { initial: number; maximum?: number });
    readonly buffer: ArrayBuffer;
    grow(pages: number): number;
  }
  function compile(bytes: ArrayBuffer | ArrayBufferView): Promise<Module>;
  function instantiate(bytes: ArrayBuffer | ArrayBufferView, imports?: Imports): Promise<{ module: Module; instance: Instance }>;
  function instantiate(module: Module, imports?: Imports): Promise<Instance>;
}

// ---- What packages for Node expect

declare const process: {
  /** The handler's configuration and secrets. */
  readonly env: Record<string, string | undefined>;
  nextTick<A extends any[]>(call: (...args: A) => void, ...args: A): void;
};
interface Buffer extends Uint8Array {
  toString(encoding?: string, start?: number, end?: number): string;
  equals(other: Uint8Array): boolean;
}
declare const Buffer: {
  from(data: string, encoding?: string): Buffer;
  from(data: ArrayBuffer | ArrayLike<number>): Buffer;
  alloc(size: number): Buffer;
  concat(buffers: readonly Uint8Array[]): Buffer;
  isBuffer(value: unknown): value is Buffer;
  byteLength(text: string, encoding?: string): number;
};
