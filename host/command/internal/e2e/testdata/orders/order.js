// The requests of ../order in JavaScript.
export default async function (message) {
  for (const step of ["charge", "reserve", "pack", "label", "mail"]) {
    const body = `${message.text} at ${Date.now()} ${Math.random()} ${crypto.randomUUID()}`;
    (await fetch(`${guesthand.config("shop")}/${step}`, { method: "POST", body })).check();
  }
}
