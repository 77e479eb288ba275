import guesthand from "guesthand";

export default function (message: guesthand.Message): string {
  if (message.text === "") throw guesthand.permanent("no name");
  return `Hello, ${message.text}`;
}
