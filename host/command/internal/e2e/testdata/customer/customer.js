// See main.go. A payload that is a URL replaces the handler's server. The top level reads the secret, so the image has it.
const secret = guesthand.secret("API_KEY");

export default async function (message) {
  console.warn("using", secret);
  if (message.text === "fail") throw guesthand.permanent("refused " + secret);
  const response = await fetch(message.text || guesthand.config("url"), { method: "POST", body: `${message.id} ${secret}` });
  response.check();
}
