// Runs a handler that was written for AWS Lambda and SQS. Its event has one record, or is that of a schedule.
import { hex, lazy, prepared, runtime, textOf, unsupported } from "./runtime.js";

/** @typedef {(error?: unknown, response?: unknown) => void} Callback */
/** @typedef {{ dataType: string, stringValue?: string, binaryValue?: string }} Attribute */

const account = "000000000000";
const region = () => guesthand.config("AWS_REGION") ?? "us-east-1";

/** @param {guesthand.Message} message */
const sourceOf = (message) => guesthand.attribute("queue.arn") ?? `arn:aws:sqs:${region()}:${account}:${message.queue}`;

/** @param {guesthand.Data} value */
const md5 = (value) => hex(guesthand.digest("md5", value));

/**
 * @param {guesthand.Message} message
 * @returns {Partial<Record<"types" | "arrays" | "system", Record<string, string>>>}
 */
const details = (message) => JSON.parse(message.header("Sqs-Details") ?? "{}");

/** @param {guesthand.Message} message */
function body(message) {
  const text = textOf(message);
  if (text === undefined) throw guesthand.permanent("the payload is not UTF-8, as the body of an SQS message must be");
  return text;
}

/** @param {guesthand.Message} message */
function systemAttributes(message) {
  const sent = guesthand.attribute("enqueued_at");
  const group = message.header("Sqs-Message-Group-Id");
  return {
    ApproximateReceiveCount: String(message.attempt),
    SentTimestamp: sent,
    SenderId: account,
    ApproximateFirstReceiveTimestamp: sent,
    ...(group && { MessageGroupId: group }),
    ...details(message).system,
  };
}

/**
 * @param {guesthand.Message} message
 * @returns {[string, Attribute][]} sorted by name
 */
function attributes(message) {
  const { types, arrays } = details(message);
  return message.headers.filter((name) => !/^guesthand-|^sqs-(details|message-group-id)$/i.test(name)).map((name) => {
    const typed = types !== undefined && Object.hasOwn(types, name);
    const dataType = typed ? types[name] : "String";
    const field = dataType.startsWith("Binary") ? "binaryValue" : "stringValue";
    const value = (typed && arrays?.[name]) || message.header(name);
    return [name, { [field]: value, stringListValues: [], binaryListValues: [], dataType }];
  });
}

/**
 * Returns SQS's checksum of the attributes.
 * @param {guesthand.Message} message
 */
function attributesSum(message) {
  /** @param {Uint8Array} b */
  const sized = (b) => [b.length >> 24, b.length >> 16, b.length >> 8, b.length, ...b];
  /** @param {string} [s] */
  const text = (s) => sized(new TextEncoder().encode(s));
  const all = attributes(message).flatMap(([name, a]) => [
    ...text(name),
    ...text(a.dataType),
    ...(a.binaryValue === undefined
      ? [1, ...text(a.stringValue)]
      : [2, ...sized(Uint8Array.from(atob(a.binaryValue), (c) => c.charCodeAt(0)))]),
  ]);
  return all.length ? md5(new Uint8Array(all)) : null;
}

/**
 * Returns what EventBridge passes: the schedule's object, or without a payload its own event.
 * @param {guesthand.Message} message @param {string} name @returns {any}
 */
function scheduledInput(message, name) {
  const text = textOf(message);
  if (text === "") {
    return {
      version: "0", id: message.id, "detail-type": "Scheduled Event", source: "aws.events", account,
      time: message.header("Schedule-Time"), region: region(),
      resources: [`arn:aws:events:${region()}:${account}:rule/${name}`], detail: {},
    };
  }
  try {
    return text?.trimStart().startsWith("{") ? JSON.parse(text) : undefined;
  } catch { // it is a text for a function that reads Records
    return undefined;
  }
}

/**
 * Returns the event for a schedule's message, or nothing. A function for SQS that is on a schedule still finds its Records.
 * @param {guesthand.Message} message @param {{Records: object[]}} ofSQS @returns {object | undefined}
 */
function scheduled(message, ofSQS) {
  const name = message.header("Schedule-Name");
  const input = name ? scheduledInput(message, name) : undefined;
  if (input?.Records === null) delete input.Records;
  else if (input && !("Records" in input)) {
    Object.defineProperty(input, "Records", { value: ofSQS.Records, writable: true, configurable: true });
  }
  return input;
}

/**
 * Any entry is a failure: Lambda retries the whole batch if an entry names none of its messages.
 * @param {any} response
 */
function checked(response) {
  const failures = response?.batchItemFailures;
  if (typeof response === "string" ? response.includes('"itemIdentifier"') : failures && failures.length !== 0) {
    throw guesthand.retry("the handler reports the message in batchItemFailures");
  }
  return response;
}

/**
 * A handler with a callback may return a request or a timer by the way, which Lambda ignores.
 * @param {any} value
 */
const isResponse = (value) =>
  typeof value !== "object" || [Object, Array, undefined].includes(value?.constructor) || "batchItemFailures" in value;

/** @type {(string | symbol)[]} */
const membersOfJobs = ["data", "name", "opts", "queueName", "attemptsMade", "updateProgress", "updateData"];
const refuseProcessor = unsupported("a processor for BullMQ under a name",
  "it has read an event of Lambda as a job; build it with --processor NAME");

/**
 * Returns the handler for one message.
 * @param {(event: object, context: object, callback: Callback) => any} handler
 * @returns {guesthand.Handler}
 */
function invocation(handler) {
  /** @type {guesthand.Message} */
  let message;
  /** @type {{ error?: unknown, response?: unknown, now?: boolean } | undefined} */
  let answer; // the first one that the handler gave without a promise
  /** @type {(() => void) | undefined} */
  let wake;
  let soughtJob = false;
  let readRecords = false;

  /** @type {(error: unknown, response: unknown, now: boolean) => void} */
  const answered = (error, response, now) => {
    answer ??= { error, response, now };
    if (now) wake?.();
  };
  /** @type {Callback} */
  const callback = (error, response) =>
    answered(error, response, error != null || !context.callbackWaitsForEmptyEventLoop);
  /** @type {Callback} */
  const done = (error, response) => answered(error, response, true);
  /** @param {unknown} returned */
  const finish = (returned) => {
    if (soughtJob && !readRecords) refuseProcessor();
    if (answer?.error != null) throw answer.error;
    const response = answer?.response ?? returned;
    return response === undefined ? response : checked(response);
  };
  /** @param {unknown} e */
  const fail = (e) => {
    if (soughtJob && !readRecords) refuseProcessor();
    throw e;
  };

  const record = lazy({ eventSource: "aws:sqs" }, {
    messageId: () => message.id,
    receiptHandle: () => message.id,
    body: () => body(message),
    attributes: () => systemAttributes(message),
    messageAttributes: () => Object.fromEntries(attributes(message)),
    md5OfBody: () => md5(message.bytes),
    md5OfMessageAttributes: () => attributesSum(message),
    eventSourceARN: () => sourceOf(message),
    awsRegion: () => sourceOf(message).split(":")[3],
  });
  // A processor for BullMQ finds nothing in an event, and must not succeed without its work.
  const event = new Proxy({ Records: [record] }, {
    get(plain, name) {
      if (name === "Records") readRecords = true;
      else if (name === "toJSON") return () => plain; // to log the records is not to read them
      else if (membersOfJobs.includes(name) && !(name in plain)) soughtJob = true;
      return Reflect.get(plain, name);
    },
  });
  const context = lazy({
    callbackWaitsForEmptyEventLoop: true,
    functionVersion: "$LATEST",
    getRemainingTimeInMillis: guesthand.remaining,
    done,
    succeed: (/** @type {unknown} */ response) => done(null, response),
    fail: (/** @type {unknown} */ error) => done(error ?? "the handler called context.fail"),
  }, {
    awsRequestId: () => md5(`${message.id}/${message.attempt}`).replace(/(.{8})(.{4}).(.{3}).(.{3})/, "$1-$2-4$3-8$4-"),
    functionName: () => message.job,
    invokedFunctionArn: () => `arn:aws:lambda:${region()}:${account}:function:${message.job}`,
    memoryLimitInMB: () => guesthand.config("AWS_LAMBDA_FUNCTION_MEMORY_SIZE") ?? "128",
    logGroupName: () => `/aws/lambda/${message.job}`,
    logStreamName: () => message.queue,
  });

  runtime.afterPromise(finish, fail);
  return (m) => {
    message = m;
    /** @type {any} */
    let returned;
    try {
      returned = handler(scheduled(m, event) ?? event, context, callback);
    } catch (e) {
      fail(e);
    }
    if (typeof returned?.then === "function") return returned;
    if (!isResponse(returned)) returned = undefined;
    if (answer?.now) return finish(returned);
    // A handler without a promise is done when its requests and timers are.
    return new Promise((resolve) => runtime.whenIdle((wake = () => resolve(returned))));
  };
}

/** @param {any} handler */
export default (handler) => (typeof handler === "function" ? prepared(() => invocation(handler)) : undefined);
