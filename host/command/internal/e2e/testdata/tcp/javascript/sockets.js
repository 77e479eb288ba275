// Talks to the peer of tcp_test.go. The payload is COMMAND HOST PORT.
import { once } from "node:events";
import net from "node:net";
import tls from "node:tls";

async function echo(socket) {
  const text = "0123456789".repeat(15_000);
  socket.write(text);
  await once(socket.setTimeout(5), "timeout");
  let got = "";
  for await (const piece of socket.setTimeout(0).end()) got += piece;
  return got === text ? "echoed" : `${got.length} bytes`;
}

// More reads wait than a run can have requests.
async function crowd(host, port) {
  for (;;) await once(net.connect(port, host), "connect");
}

export default async function (message) {
  const [command, host, port] = message.text.split(" ");
  if (command === "crowd") return crowd(host, port);
  const socket = net.connect(port, host);
  await once(socket, "connect");
  socket.write(`${command}\n`);
  if (command === "note") return;
  if (command === "echo") return echo(socket);
  if (command !== "starttls") return once(socket.resume(), "end");
  await once(socket, "data");
  const secure = tls.connect({ socket });
  await once(secure, "secureConnect");
  return echo(secure);
}
