// Returns what the server has got from Sentry.
import * as Sentry from "@sentry/node";

Sentry.init();

function charge() {
  throw new RangeError("boom");
}

export default async function (url) {
  await Sentry.withScope(async (scope) => {
    scope.setTag("order", "7");
    await Promise.resolve().then(charge).catch(Sentry.captureException);
  });
  const flushed = await Sentry.flush(60_000);
  const { exception, tags } = JSON.parse((await (await fetch(`${url}/last`)).text()).split("\n")[2]);
  const [{ type, value, stacktrace }] = exception.values;
  return [flushed, type, value, tags.order, stacktrace.frames.at(-1).function];
}
