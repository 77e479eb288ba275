// Does what each line of the message says: "get URL", "fail", or else a statement, whose error is caught if "try " comes
// first. The result has a line for each row and for each caught error.
export default function (message) {
  for (const line of message.text.split("\n")) {
    if (line === "fail") throw guesthand.permanent("as asked");
    if (line.startsWith("get ")) {
      guesthand.fetch(line.slice(4)).check();
      continue;
    }
    const statement = line.replace(/^try /, "");
    try {
      const { rows } = guesthand.sql(statement, statement.includes("$1") ? [message.header("value")] : []);
      for (const row of rows) message.write(Object.values(row).join("|") + "\n");
    } catch (error) {
      if (statement === line || !(error instanceof guesthand.SQLError)) throw error;
      message.write(`error ${error.code}\n`);
    }
  }
}
