// The payload is COMMAND ADDRESS SIZE.
import http from "node:http";
import net from "node:net";

const pause = () => new Promise((resolve) => setTimeout(resolve, 200));

/** @type {Record<string, (address: string, bytes: Buffer) => unknown>} */
const commands = {
  write: (address, bytes) => new Promise((resolve, reject) => {
    const socket = connect(address).on("error", reject).resume();
    socket.end(bytes, () => resolve(undefined));
  }),
  // The server's reset and the end of the first write arrive together.
  compute: (address, bytes) => new Promise((resolve, reject) => {
    const socket = connect(address).on("error", reject).resume().on("connect", () => setTimeout(() => {
      socket.end(bytes, () => resolve(undefined));
      for (const end = Date.now() + 300; Date.now() < end;);
    }));
  }),
  caught: (address, bytes) => new Promise((resolve) => {
    connect(address).on("error", () => resolve("caught")).resume().write(bytes);
  }),
  destroy: (address, bytes) => new Promise((resolve) => {
    const socket = connect(address).on("connect", () => {
      socket.write(bytes);
      socket.destroy();
      resolve(undefined);
    });
  }),
  forget: (address) => void post(address),
  async "forget-early"(address) {
    post(address);
    await pause();
  },
  "forget-http": (address) => void http.request(`http://${address}`, { method: "POST" }).end(),
  look: (address) => void post(address).then((response) => response.ok),
  async await(address) {
    await post(address);
  },
  async "await-later"(address) {
    const response = post(address);
    await pause();
    await response;
  },
};

/** @param {string} address */
const connect = (address) => net.connect(Number(address.split(":")[1]), "127.0.0.1");
/** @param {string} address */
const post = (address) => fetch(`http://${address}`, { method: "POST" });

/** @param {guesthand.Message} message */
export default function (message) {
  const [command, address, size] = message.text.split(" ");
  return commands[command](address, Buffer.alloc(Number(size ?? 0)));
}
