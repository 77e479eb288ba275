// Makes a request, does what the message's text says, and makes another.
const version = "VERSION";
const tell = (step, text) => guesthand.fetch(`${guesthand.config("shop")}/${step}`, { method: "POST", body: text }).check();

export default async function (message) {
  const [order, action] = message.text.split(" ");
  if (action === "fails-early" && version === "new") throw new Error("as asked");
  tell(action === "differs" ? version : "charge", order);
  if (action === "sleeps") await new Promise((wake) => setTimeout(wake, 3600e3));
  else if (version === "new") throw new Error("as asked");
  tell("label", order);
  return version;
}
