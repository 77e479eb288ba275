// A customer's handler. It numbers the product's events, and forwards them to the customer's own server.

/** @param {guesthand.Message} message */
export default async function (message) {
  const number = Number(guesthand.kv.getText("count") ?? 0) + 1;
  const response = await fetch(guesthand.config("url") ?? "", {
    method: "POST",
    headers: { Authorization: `Bearer ${guesthand.secret("API_KEY")}` },
    body: JSON.stringify({ number, event: message.text }),
  });
  response.check();
  guesthand.kv.put("count", String(number));
  console.log(`the server has event ${number}`);
  return `forwarded event ${number}`;
}
