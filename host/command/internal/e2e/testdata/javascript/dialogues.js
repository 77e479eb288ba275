// A server owes an answer until its last byte has arrived, however the bytes are split.
import { Dialogue } from "../../../../../../abi/guest/javascript/stdlib/src/dialogue.cjs";

const bytes = (text) => Uint8Array.from(text, (c) => c.charCodeAt(0));
const packet = (body) => String.fromCharCode(body.length, 0, 0, 0) + body;
const get = "*2\r\n$3\r\nGET\r\n$1\r\na\r\n";

// The greeting, what the client writes, and the answer.
const dialogues = [
  ["", get.repeat(4), "$-1\r\n$5\r\n+a\r\n*\r\n*2\r\n*0\r\n$0\r\n\r\n-ERR no\r\n"],
  ["", get, "%1\r\n+a\r\n~2\r\n:-1\r\n_\r\n"],
  ["220 ready\r\n", "EHLO a\r\n", "250-a\r\n250-SIZE\r\n250 HELP\r\n"],
  [packet("\n8.0\0"), packet("\x03CALL a"), ["\0\0\0\x0a\0\0\0", "\x01", "\x03def", "\xfe\0\0\x02\0"].map(packet).join("")],
];

export default function () {
  for (const [greeting, command, answer] of dialogues) {
    for (let size = 1; size <= answer.length; size++) {
      const dialogue = new Dialogue();
      if (greeting) dialogue.read(bytes(greeting));
      dialogue.wrote(bytes(command));
      for (let at = 0; at < answer.length; at += size) {
        if (!dialogue.owed) return `${answer}: complete after ${at} bytes, in pieces of ${size}`;
        dialogue.read(bytes(answer.slice(at, at + size)));
      }
      if (dialogue.owed !== false) return `${answer}: never complete, in pieces of ${size}`;
    }
  }
  return "all right";
}
