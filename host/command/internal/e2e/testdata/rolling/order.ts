// See main.go. The test replaces the version.
const version: string = "one";
const plan = guesthand.config("plan");

async function post(step: string, order: string): Promise<void> {
  const url = `${guesthand.config("shop")}/${step}?key=${guesthand.secret("KEY")}`;
  (await fetch(url, { method: "POST", body: `${order} ${version} ${plan}` })).check();
}

export default async function (message: guesthand.Message): Promise<void> {
  if (version !== "one" && message.text.startsWith("old")) return;
  await post("charge", message.text);
  await new Promise((wake) => setTimeout(wake, 72 * 3600e3));
  await post("ship", message.text);
}
