// Lets an application send messages to guesthand hosts, get their results, and manage schedules and handlers. Times are in milliseconds.

export interface Options {
  /** Hosts that share a broker. The default is GUESTHAND_URL, with commas, or else http://127.0.0.1:7070. */
  urls?: string | readonly string[];
  /** It needs the role send for messages and schedules. The default is GUESTHAND_TOKEN. */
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
  /** Set if no run has made the message cancelled or unknown. It will not run any more. */
  reason?: "erased" | "gone";
}

/** The state of everything that follows from a message. */
export interface Tree extends Record<MemberState | "total" | "running" | "rejected" | "merged", number> {
  /** It is failed as soon as a message is dead or rejected. */
  state: "running" | "failed" | "cancelled" | "succeeded" | "unknown";
  /** Counts the messages that have ended without a record. */
  unknown: number;
  reason?: "erased" | "gone";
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
  /** Set if `then` is gone with its customer. */
  reason?: "erased";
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
  /** Set if only the number and the state are left. */
  reason?: "erased";
}

/**
 * A client of pg inside a transaction, a transaction of knex, or a function that runs a statement in a transaction and
 * returns its number of rows. A pool is refused.
 */
export type Transaction =
  | { query(text: string, values: string[]): Promise<{ rowCount: number | null }> }
  | { isTransaction?: boolean; raw(text: string, values: string[]): PromiseLike<unknown> }
  | ((text: string, values: string[]) => PromiseLike<number | { rowCount: number | null }>);

export interface ScheduleOptions {
  /** Such as "0 6 * * 1-5". A schedule needs either cron or every. */
  cron?: string;
  /** Of cron. The default is UTC. */
  timezone?: string;
  /** Such as "10m", or milliseconds. */
  every?: string | number;
  headers?: Record<string, string>;
  customer?: string;
  missed?: "last" | "all" | "none";
  overlap?: "allow" | "skip";
  skipFor?: string | number;
  /** The first moment, from which every counts. A text such as "2030-01-31 09:00" is in the schedule's time zone. */
  start?: string | Date;
  /** The last moment. A date alone, such as "2030-01-31", includes that whole day. */
  end?: string | Date;
}

/** The state of a schedule. Its times are in RFC 3339. */
export interface Schedule {
  schedule: string;
  times: string;
  queue: string;
  job: string;
  customer?: string;
  /** Missing if the schedule is in the configuration. */
  stored?: boolean;
  next?: string;
  last?: string;
  paused?: string;
  /** The id of the last message, and how that has ended. */
  message?: string;
  outcome?: string;
  /** Why it sends nothing, although it is not paused. */
  held?: string;
  /** The next three times, and the doubts about a cron expression. A list has neither. */
  upcoming?: string[];
  warnings?: string[];
}

/** The job keeps its sidecar, its plan, its customer and the secrets that are not named here. */
export interface DeployOptions {
  /** The handler's settings in TOML. */
  sidecar?: string;
  secrets?: Record<string, string>;
  plan?: string;
  customer?: string;
  label?: string;
}

/** The version of a handler that serves. */
export interface Version { job: string; version: number; digest: string }

export interface DraftOptions extends Omit<DeployOptions, "label"> {
  headers?: Record<string, string>;
  /** The default is the first one that can run the job. */
  queue?: string;
  /** They take the place of all servers. url is a part of a request's. Without them, the draft's requests are real. */
  answers?: readonly { method?: string; url?: string; status?: number; headers?: Record<string, string>; body?: unknown }[];
}

/** What a draft has done. The fields in Base64 are set in place of a text that is not UTF-8. */
export interface Trial {
  outcome: string;
  cause: string;
  error: string;
  stack: string;
  result: string;
  resultBase64: string;
  durationMs: number;
  log: { afterMs: number; level: string; text: string }[];
  requests: { method: string; url: string; status: number; error: string; durationMs: number }[];
  /** How many requests the list leaves out. */
  moreRequests: number;
  /** The follow-up messages, none of which was sent. */
  sends: { queue: string; job: string; delayMs: number; headers: Record<string, string[]>; payload: string; payloadBase64: string }[];
}

export interface LogFilter { queue?: string; job?: string; id?: string; customer?: string; level?: string; since?: Date; lines?: number }

/** The newest lines, the oldest first. silent and missing say why some may be missing. */
export interface Logs {
  items: { time: string; level: string; text: string; queue: string; job: string; id: string; attempt: number; customer?: string }[];
  more: boolean;
  silent?: string[];
  missing?: string[];
}

/** life tells apart the customers that have had one name, and erased is true for all but the present one. */
export interface Use {
  day?: string; queue?: string; job?: string; customer?: string; plan?: string; life?: string; erased?: boolean; runs: number; cpuMs: number;
}

/** Processor time. Before you bill, check that the last three fields are missing. */
export interface Usage {
  since: string;
  until: string;
  items: Use[];
  total: Use;
  silent?: string[];
  unshared?: string[];
  cutShort?: { host: string; after: string }[];
}

export interface Customers {
  items: {
    customer: string;
    handlers: string[];
    plans: string[];
    paused?: string;
    /** The pause leaves some of its jobs running. */
    pausedPartly?: boolean;
    /** The number of waiting messages. */
    waiting: number;
    waitingBytes: number;
    dead: number;
    runs: number;
    cpuMs: number;
  }[];
  silent?: string[];
}

/** notes say what stays, and silent names the hosts that erase their part only when they return. */
export interface Erased { customer: string; handlers: string[]; notes?: string[]; silent?: string[] }

/** What an erasure would delete. runs counts the runs in the hosts' ledgers, and history those in the history. */
export type Holdings = Erased & Record<"secrets" | "values" | "schedules" | "waiting" | "dead" | "results" | "runs" | "history", number>;

/** The move of a customer to a plan. */
export interface PlanChange {
  customer: string;
  plan: string;
  /** from is the plan before the move. lowered has a text for each setting that gets the new plan's value. */
  handlers: { job: string; from: string; lowered?: string[] }[];
  /** The plan has no room for them. */
  heldSchedules: string[];
  notes?: string[];
}

export interface RunFilter { queue?: string; job?: string; id?: string; customer?: string; outcome?: string; since?: Date; before?: Date; limit?: number }

/** One attempt at a message. Its log, and a result over 4 KiB, are only there if the filter has an id. */
export interface Run extends Record<"id" | "queue" | "job" | "outcome" | "cause" | "error" | "digest" | "result", string> {
  customer?: string;
  attempt: number;
  started: string | null;
  finished: string | null;
  cpuMs?: number;
  log?: string;
  /** In place of a result that is not UTF-8. */
  resultBase64?: string;
}

/** The newest runs, the newest first. silent and missing say why some may be missing. */
export interface Runs { items: Run[]; silent?: string[]; missing?: string[] }

export interface DeadLetter extends Record<"id" | "queue" | "job" | "reason" | "outcome" | "cause" | "enqueued" | "died", string> {
  /** Names it within its queue. Several dead letters may have the same id. */
  entry: string;
  attempt: number;
  replays: number;
  headers: Record<string, string[]>;
  payload?: string;
  /** In place of a payload that is not UTF-8. */
  payloadBase64?: string;
}

/**
 * After "unavailable", the request may have been carried out. "failed" is a message that ended without a result. "refused" is a module
 * that does not start, or a module or schedule that is beyond its plan.
 */
export type Code = "invalid" | "unauthorized" | "forbidden" | "not_found" | "conflict" | "too_large" | "unsupported"
  | "unavailable" | "bad_answer" | "timeout" | "failed" | "refused";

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

  /** Makes a schedule, or replaces it whole. */
  setSchedule(name: string, queue: string, job: string, payload?: unknown, options?: ScheduleOptions): Promise<Schedule>;
  schedule(name: string): Promise<Schedule>;
  pauseSchedule(name: string): Promise<Schedule>;
  resumeSchedule(name: string): Promise<Schedule>;
  /** Resolves with whether it has found the schedule. After a lost answer, it may not. */
  removeSchedule(name: string): Promise<boolean>;
  /** It needs the role read. */
  schedules(customer?: string): AsyncIterable<Schedule>;

  /** Resolves when all hosts serve the module. This call and the next seven need the role deploy. */
  deploy(job: string, module: Uint8Array, options?: DeployOptions): Promise<Version>;
  /** Runs a draft of a plan's handler once, with the job's settings, secrets and stored values, and changes none. It is never repeated. */
  tryDraft(job: string, module: Uint8Array, payload?: unknown, options?: DraftOptions): Promise<Trial>;
  /** Without a version, it ends the running canary or returns to the previous version, and is never repeated: that would undo it. */
  rollback(job: string, version?: number): Promise<Version>;
  /** Resolves with the settings of the version that serves. */
  sidecar(job: string): Promise<string>;
  /** Deploys the module that serves with other settings. */
  setSidecar(job: string, sidecar: string): Promise<Version>;
  /** Resolves with their names. */
  secrets(job: string): Promise<string[]>;
  /** Replaces some secrets of a plan's handler, and deletes others. */
  setSecrets(job: string, secrets: Record<string, string>, remove?: readonly string[]): Promise<Version>;
  removeHandler(job: string): Promise<void>;

  /** It needs the role read. Results and logs need inspect or operate. */
  runs(filter?: RunFilter): Promise<Runs>;
  /** Resolves with a page, the oldest first. Pass the last entry as after, until a page is empty. It needs the role read. */
  deadLetters(queue: string, filter?: { job?: string; customer?: string; after?: string; limit?: number }): Promise<DeadLetter[]>;
  /** This call and the next two need the role operate. After a lost answer, their code may be "not_found". */
  replayDead(queue: string, entry: string): Promise<void>;
  dropDead(queue: string, entry: string): Promise<void>;
  deleteValue(job: string, key: string | Uint8Array): Promise<void>;
  /** The keys of a handler's stored values, in no particular order. A key that is not UTF-8 is bytes. It needs the role inspect or operate. */
  valueKeys(job: string, prefix?: string | Uint8Array): Promise<(string | Uint8Array)[]>;
  /** The code is "not_found" if the handler has no such value. It needs the role inspect or operate. */
  value(job: string, key: string | Uint8Array): Promise<Result>;

  /** It needs the role inspect or operate. */
  logs(filter?: LogFilter): Promise<Logs>;
  /** month is like "2026-01" or "last", and the default is this one. by is day, queue, job, customer or plan. It needs the role read. */
  usage(filter?: { month?: string; by?: string; job?: string; customer?: string }): Promise<Usage>;
  customers(): Promise<Customers>;
  /** Lets no message of a customer start. It needs the role operate. */
  pauseCustomer(name: string): Promise<void>;
  resumeCustomer(name: string): Promise<void>;
  /** Deletes all that a customer has, except its usage. It needs the roles operate and deploy. */
  eraseCustomer(name: string): Promise<Erased>;
  /** Resolves with what eraseCustomer would delete now. It needs the role operate. */
  previewErasure(name: string): Promise<Holdings>;
  /** Replays a customer's dead letters in all queues, and resolves with their number. It needs the role operate. */
  replayCustomer(name: string): Promise<number>;
  /** Resolves with what changePlan would do, and changes nothing. Both need the role deploy. */
  previewPlan(customer: string, plan: string): Promise<PlanChange>;
  /** Moves all handlers of a customer. The code is "refused" if they are too many. After other errors, repeat the call. */
  changePlan(customer: string, plan: string): Promise<PlanChange>;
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
