// Writes a row with the message's text, and then does what that text says.
const write = (what, token = "") => guesthand.sql`INSERT INTO written VALUES (${what}, ${token})`;
const tell = (token) => guesthand.fetch(guesthand.config("shop"), { method: "POST", body: token }).check();

export default async function (message) {
  const token = `${crypto.randomUUID()} ${Date.now()}`;
  write(message.text, token);
  switch (message.text) {
    case "fails":
      guesthand.sql("COMMIT");
      throw new Error("Failed query\nparams: 1", { cause: new Error("as asked") });
    case "sends too many":
      for (let n = 0; n < 3; n++) guesthand.send({ queue: "q", job: "once", payload: "never" });
      break;
    case "saves a state":
      if (message.delays > 0) return `state: ${message.state}`;
      message.state = "written";
      throw guesthand.delay("goes on later", 1);
    case "hangs":
      await new Promise((wake) => setTimeout(wake, 600e3));
      break;
    case "steps":
      tell(token);
      write("second", token);
      // The first commit of this step fails.
      guesthand.sql("INSERT INTO deferred SELECT greatest(nextval('tries'), 2) FROM generate_series(1, 2)");
      tell(token);
      write("third", token);
      await new Promise((wake) => setTimeout(wake, 3600e3));
      write("fourth", token);
      break;
    case "asks in a transaction":
      guesthand.sql("BEGIN");
      write("inside");
      tell(token);
  }
  return "ran";
}
