// Lets an application send messages to guesthand hosts, and get their results. Times are in milliseconds.

export interface Options {
  /** Hosts that share a broker. The default is GUESTHAND_URL, with commas, or else http://127.0.0.1:7070. */
  urls?: string | readonly string[];
  /** It needs the role send. The default is GUESTHAND_TOKEN. */
  token?: string;
  /** Of one request. The default is 10 seconds. */
  timeout?: number;
  /** How long a request without an answer is repeated. The default is 30 seconds. */
  retryFor?: number;
  /** If false, messages without a key get none. The broker stores less, but a repeat can double them. */
  autoKeys?: boolean;
  /** Returns the headers of the current trace. The default asks OpenTelemetry, if the application uses it. */
  trace?: () => Record<string, string>;
  /** That of the postgres broker, for sendTx. The default is guesthand. */
  schema?: string;
  /** Makes the requests. The default is the global fetch. */
  fetch?: (url: string, init: RequestInit) => Promise<Response>;
}

export interface SendOptions {
  delay?: number;
  /** The broker drops a second message with the same key and job. */
  key?: string;
  priority?: "high" | "normal" | "low";
  headers?: Record<string, string>;
  /** The default is a new UUID. */
  id?: string;
  /** If false, the application will not wait for the result, so the hosts need not keep it. */
  result?: boolean;
}

export interface Message extends SendOptions {
  job: string;
  /** Text and bytes are sent as they are, other values as JSON. */
  payload?: unknown;
}

/** Names a message. Queue and id alone name the latest message with that id. */
export interface Reference {
  queue: string;
  id: string;
  job?: string;
  /** Tells the message from others with its id. It needs the job. A message whose result is not kept has none. */
  ticket?: string;
}

export interface Sent extends Reference {
  /** An earlier message had the same key. The id is then that message's, or "" if it is not known. */
  duplicate: boolean;
  /** In ClientError.sent: why the broker has not confirmed this message. */
  error?: ClientError;
}

export interface Result {
  readonly bytes: Uint8Array;
  readonly text: string;
  json<T = unknown>(): T;
}

export interface Progress {
  fraction: number | null;
  text: string;
}

export interface Status {
  /** On some brokers, a message is unknown until its first run. */
  state: "waiting" | "running" | "succeeded" | "dead" | "rejected" | "cancelled" | "merged" | "unknown";
  progress?: Progress;
  /** After a success. */
  result?: Result;
  /** Of its last run. */
  error: string;
}

/** The state of everything that follows from a message. */
export interface Tree extends Record<MemberState | "total" | "running" | "rejected" | "merged", number> {
  /** It is failed as soon as a message is dead or rejected. */
  state: "running" | "failed" | "cancelled" | "succeeded" | "unknown";
  /** No message waits or runs. */
  ended: boolean;
  /** Up to 100 messages: the dead and rejected ones, and then the ones that wait for a retry. */
  failures: { queue: string; job: string; id: string; state: "dead" | "rejected" | "waiting" | "running"; error: string }[];
  /** The hosts that did not answer. */
  silent: string[];
  /** Other reasons why the counts may be wrong. */
  missing: string[];
}

export interface WaitOptions {
  /** The default is 5 minutes. */
  timeout?: number;
  onProgress?: (progress: Progress) => void;
}

export interface CohortOptions {
  /** It is sent when all members have ended. */
  then?: Message;
  name?: string;
  /** The same key opens the same cohort. */
  key?: string;
  /** After this time the cohort ends by itself. */
  timeout?: number;
  /** Dead letters hold `then` back until they are replayed or dropped. */
  hold?: boolean;
}

export type MemberState = "waiting" | "succeeded" | "dead" | "cancelled";

/** The state of messages that are counted together. */
export interface Cohort extends Record<MemberState | "total", number> {
  id: string;
  queue: string;
  state: "open" | "sealed" | "done" | "cancelling" | "cancelled" | "expired";
  ended: boolean;
  /** The id of `then`, once it is sent. */
  closingId: string;
}

export interface Member {
  /** From 0, in the order of adding. */
  number: number;
  id: string;
  state: MemberState;
  result: Result;
  error: string;
  /** The result was not kept. */
  tooLarge: boolean;
}

/**
 * A client of pg inside a transaction, a transaction of knex, or a function that runs a statement in a transaction and
 * returns its number of rows. A pool is refused.
 */
export type Transaction =
  | { query(text: string, values: string[]): Promise<{ rowCount: number | null }> }
  | { isTransaction?: boolean; raw(text: string, values: string[]): PromiseLike<unknown> }
  | ((text: string, values: string[]) => PromiseLike<number | { rowCount: number | null }>);

/** After "unavailable", the request may have been carried out. "failed" is a message that ended without a result. */
export type Code = "invalid" | "unauthorized" | "forbidden" | "not_found" | "conflict" | "too_large" | "unsupported"
  | "unavailable" | "bad_answer" | "timeout" | "failed";

export class ClientError extends Error {
  constructor(code: Code, message: string, options?: { cause: unknown });
  code: Code;
  /** After sendMany: the messages that it has tried. The others were not sent. */
  sent: Sent[];
  /** After addMembers: how many messages, from the first on, the host has confirmed. */
  added: number;
}

export class Client {
  constructor(options?: Options);
  /** Resolves when the broker has confirmed the message. After a lost answer, it sends it again under the same key. */
  send(queue: string, job: string, payload?: unknown, options?: SendOptions): Promise<Sent>;
  /** Sends in batches, and stops after one with an error. */
  sendMany(queue: string, messages: Iterable<Message>): Promise<Sent[]>;
  /** Sends inside a transaction on the database of a postgres broker. It calls no host. */
  sendTx(transaction: Transaction, queue: string, message: Message): Promise<Sent>;
  status(message: Reference): Promise<Status>;
  /** Resolves with the result, after any retries. */
  wait(message: Reference, options?: WaitOptions): Promise<Result>;
  /** Stops or removes a message. The code is "conflict" if it has ended in another way. */
  cancel(message: Reference): Promise<void>;
  /** Sends a signal to the durable handlers of a queue. */
  signal(queue: string, name: string, payload?: unknown): Promise<void>;
  /** Like signal, and resolves with the ids of the messages that were waiting for it. */
  wake(queue: string, name: string, payload?: unknown): Promise<string[]>;
  /** The code is "conflict" if the reference has no ticket, and several trees have its id. */
  tree(message: Reference): Promise<Tree>;
  /** Stops all messages of a message's tree, also the ones that are sent later. */
  cancelTree(message: Reference): Promise<void>;

  /** Add the members afterwards, and then seal it. */
  openCohort(queue: string, options?: CohortOptions): Promise<Cohort>;
  /** Resolves with their number. Members cannot have a key. */
  addMembers(id: string, messages: Iterable<Message>): Promise<number>;
  sealCohort(id: string): Promise<Cohort>;
  cancelCohort(id: string): Promise<Cohort>;
  cohort(id: string): Promise<Cohort>;
  /** Resolves when the cohort has ended in any way. */
  waitCohort(id: string, options?: { timeout?: number }): Promise<Cohort>;
  members(id: string, state?: MemberState): AsyncIterable<Member>;
}

/** A message that a FakeClient has taken. */
export interface Recorded extends Reference {
  job: string;
  payload: Result;
  key?: string;
  priority?: string;
  notBefore?: Date;
  headers: Record<string, string>;
  /** The id of its cohort, if it is a member. */
  cohort?: string;
  state: MemberState;
}

/** A client for the application's tests. sendTx records at once, even if the transaction is rolled back later. */
export class FakeClient extends Client {
  constructor();
  readonly messages: Recorded[];
  readonly signals: { queue: string; name: string; payload: Result }[];
  /** Makes later messages of a job end at once: with the handler's result, or as dead letters if it throws. */
  handle(job: string, handler: (message: Recorded) => unknown): void;
}
