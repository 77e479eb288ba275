// Runs a handler in a test, without a host: natively in Node, or as a built module with `guesthand invoke`.
// Importing this file defines the global guesthand, so import it before the handler.

import type { Result } from "./client";

export interface RunOptions {
  headers?: Record<string, string>;
  attempt?: number;
  /** The default is the file's name. */
  job?: string;
  /** What the handler reads as message.subject. The default is the job. */
  subject?: string;
  /** The configuration with the handler's settings and permissions. The default is the nearest config.toml, if there is one. */
  config?: string;
  /** The program. The default is guesthand from PATH. */
  command?: string;
}

export interface Run {
  outcome: "success" | "retry" | "retry-after" | "delay" | "permanent" | "reject" | "pause";
  /** In milliseconds. */
  delay: number;
  error: string;
  result: Result;
  sent: { queue: string; job: string; key: string; delay: number; payload: Result }[];
  log: string;
}

/** Runs one message through a module from `guesthand build`. It rejects only if the module cannot run at all. */
export function run(module: string, payload?: unknown, options?: RunOptions): Promise<Run>;

/** A handler, or the module whose default export it is. */
export type Handler = guesthand.Handler | { default: guesthand.Handler };

export interface Settings {
  /** What guesthand.config and process.env have. The kit does not read config.toml. */
  config?: Record<string, string>;
  secrets?: Record<string, string>;
}

export interface MockRequest extends Result {
  method: string;
  url: string;
  /** By their names in lower case. */
  headers: Record<string, string>;
}

/** The status is 200 by default. A body that is neither text nor bytes becomes JSON. */
export interface MockResponse {
  status?: number;
  headers?: Record<string, string>;
  body?: unknown;
}

/** A member of a cohort, as in expected.json. Its number is its index by default, and its state succeeded. */
export interface Member {
  number?: number;
  state?: "waiting" | "succeeded" | "dead" | "cancelled";
  id?: string;
  queue?: string;
  job?: string;
  result?: unknown;
  result_base64?: string;
  too_large?: boolean;
  error?: string;
}

export interface NativeOptions extends Settings {
  headers?: Record<string, string>;
  /** The default of id, queue and job is "test". */
  id?: string;
  queue?: string;
  job?: string;
  subject?: string;
  attempt?: number;
  maxAttempts?: number;
  state?: string | Uint8Array;
  /** The members of the cohort that the message closes. */
  members?: Member[];
  /**
   * Gets the requests of fetch, node:http and node:https in place of the network. If it throws, the run is rejected.
   * Without it, a request that leaves loopback gets a warning, or is refused below a file .guesthand-no-network.
   */
  server?: (request: MockRequest) => MockResponse | Response | Promise<MockResponse | Response>;
  /** What guesthand.kv reads and writes. Values do not expire. */
  values?: Map<string, string | Uint8Array>;
  /** Payloads by name. A wait for any other signal times out at once. */
  signals?: Record<string, string>;
  /** Answers guesthand.sql with rows, or with the number of changed rows. Drivers such as pg use their own connections. */
  database?: (text: string, values: readonly unknown[]) => Record<string, unknown>[] | number | undefined;
  /** Answers guesthand.call, except for the calls of kv, send and signals. */
  calls?: (name: string, target: string, body: Result) => unknown;
  /** In milliseconds; 30 seconds by default. It does not end a run while Node's inspector is open. */
  timeout?: number;
}

export interface NativeRun extends Run {
  /** The messages that a host would send. */
  sent: (Run["sent"][number] & { headers: Record<string, string> })[];
  /** What the handler has thrown, with its stack. */
  thrown: unknown;
  state: Result;
  progress: { fraction: number | null; text: string }[];
}

/** Runs one message through a handler in this process, where a debugger can stop in it. Runs take turns. */
export function run(handler: Handler, payload?: unknown, options?: NativeOptions): Promise<NativeRun>;

/**
 * Imports a handler with settings for its top level, which are also the defaults of its runs. As in `guesthand build`, its
 * relative imports need no extension: `await load(() => import("./handler.ts"), { config: { url } })`.
 */
export function load<Module extends Handler>(importer: () => Promise<Module>, settings?: Settings): Promise<Module>;

/** Returns the paths of the sample messages in a folder, by default payloads. */
export function samples(folder?: string): string[];

/**
 * Runs a sample, as `guesthand test` does. Its entry in expected.json gives the message and answers the calls, and the options
 * serve for the rest. mismatch is "", or else what was expected, followed by the handler's error and stack.
 */
export function runSample(handler: Handler, file: string, options?: NativeOptions): Promise<NativeRun & { mismatch: string }>;
