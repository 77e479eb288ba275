// Delivers an event to a customer's server, signed as https://www.standardwebhooks.com describes.

export default async function (message: guesthand.Message) {
  const { customer, url, event } = message.json();
  const body = JSON.stringify(event);
  const time = Math.floor(Date.now() / 1000);
  const key = guesthand.digest("sha256", customer, Buffer.from(guesthand.secret("SIGNING_KEY")!, "base64"));
  const signature = guesthand.digest("sha256", `${message.id}.${time}.${body}`, key);
  const response = await fetch(url, {
    method: "POST",
    redirect: "manual",
    headers: {
      "Content-Type": "application/json",
      "webhook-id": message.id, // the same in every run, so that the customer can recognise a repeat
      "webhook-timestamp": String(time),
      "webhook-signature": "v1," + Buffer.from(signature).toString("base64"),
    },
    body,
  });
  if (response.status === 410) throw guesthand.permanent("the customer has removed this webhook");
  if (response.status === 429 || response.status === 503) response.check(); // a retry, at the time that the server asks for
  if (!response.ok) throw new Error(`the server answered ${response.status}`);
}
