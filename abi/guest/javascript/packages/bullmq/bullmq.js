// Takes the place of the package bullmq in a processor.
import { runtime, unsupported } from "../../platforms/runtime.js";

const Outcome = /** @type {new (code: number, reason: string) => Error} */ (guesthand.Outcome);
const permanent = 12;

export class UnrecoverableError extends Outcome {
  name = "UnrecoverableError";

  constructor(message = "unrecoverable") {
    super(permanent, message);
  }
}

export const Job = runtime.Message;
export const Queue = unsupported("BullMQ's Queue", "send a follow-up message");
export const Worker = unsupported("BullMQ's Worker",
  "make its processor the default export; in NestJS, set extraOptions: { manualRegistration: true }");
export const FlowProducer = unsupported("BullMQ's FlowProducer", "there are no flows");
export const DelayedError = unsupported("BullMQ's DelayedError", "throw guesthand.delay(reason, ms)");
export const RateLimitError = unsupported("BullMQ's RateLimitError", "throw guesthand.pause(reason, ms)");
export const WaitingError = unsupported("BullMQ's WaitingError", "throw guesthand.delay(reason, ms)");
export const WaitingChildrenError = unsupported("BullMQ's WaitingChildrenError", "there are no flows");
export const QueueEvents = unsupported("BullMQ's QueueEvents", "use the host's events");
Object.assign(Worker, { RateLimitError });
