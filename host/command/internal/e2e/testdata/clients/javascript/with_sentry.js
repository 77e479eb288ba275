import * as Sentry from "@sentry/node";

Sentry.init({ dsn: `${process.env.API.replace("//", "//key@")}/1` });

export default async function (message) {
  await (await fetch(process.env.API, { method: "POST", body: message.text, headers: Sentry.getTraceData() })).text();
}
