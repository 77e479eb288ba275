// Runs a handler in a test, with `guesthand invoke`: on the real runtime, but without a host.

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
