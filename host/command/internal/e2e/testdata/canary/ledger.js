// Writes a row and sends a follow-up message. The broken version then fails as the message's text says.
const version = "VERSION";

export default async function (message) {
  guesthand.sql`INSERT INTO written VALUES (${message.text}, ${version})`;
  guesthand.send({ queue: "q", job: "note", payload: `${message.text} ${version}` });
  if (version === "broken") {
    message.state = "spoilt";
    switch (message.text) {
      case "throws":
        throw new Error("as asked");
      case "permanent":
        throw guesthand.permanent("as asked");
      case "reject":
        throw guesthand.reject("as asked");
      case "loops":
        for (;;);
      case "commit fails":
        guesthand.sql("INSERT INTO deferred VALUES (1), (1)");
        break;
      case "sends to no queue":
        guesthand.send({ queue: "forbidden", job: "note", payload: "" });
        break;
    }
  }
  return `${version} ${message.attempt} ${message.state || "no state"}`;
}
