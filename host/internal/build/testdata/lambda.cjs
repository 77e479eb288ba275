// The body says what to do.
const ways = {
  ok: async () => ({ batchItemFailures: [] }),
  report: async (event) => ({ batchItemFailures: [{ itemIdentifier: event.Records[0].messageId }] }),
  stranger: async () => ({ batchItemFailures: [{ itemIdentifier: "" }] }),
  fail: async () => { throw new Error("out of stock"); },
  event: async (event) => ({ ...event.Records[0] }),
  context: async (_, context) => [context.getRemainingTimeInMillis() > 0, context.functionName, context.awsRequestId],
  callback(_, __, callback) { setTimeout(() => callback(null, "late"), 1); },
  callbackError(_, __, callback) { setTimeout(() => callback(new Error("too late")), 1); },
  noPromise() { setTimeout(() => guesthand.send({ queue: "q", job: "later", payload: "x" }), 1); },
  noWait(_, context, callback) {
    context.callbackWaitsForEmptyEventLoop = false;
    setInterval(() => {}, 1000);
    setTimeout(() => callback(null, "now"), 1);
  },
  async replace({ Records: [record] }) {
    record.body = "other";
    return record.body;
  },
};

exports.handler = (event, context, callback) => ways[event.Records[0].body](event, context, callback);
