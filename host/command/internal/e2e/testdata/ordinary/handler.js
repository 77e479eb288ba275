// Uses the host through Node's own modules. A message is a function's name and its arguments.
import dns from "node:dns/promises";
import fs from "node:fs";
import http from "node:http";
import net from "node:net";
import { dirname } from "node:path";
import { text } from "node:stream/consumers";
import tls from "node:tls";

const started = fs.existsSync("/srv/out");
if (started) fs.mkdirSync("/srv/out/logs", { recursive: true });
const [logFile, table] = started ? [fs.openSync("/srv/out/logs/job.log", "a"), fs.openSync("/srv/in/table", "r")] : [];

/** @param {string} name @returns {Promise<string>} */
const checked = async (name) => (await dns.lookup(name, 4)).address;

/** @param {http.RequestOptions} options @returns {Promise<string>} */
const request = (options) => new Promise((done, fail) => http.get(options, (r) => done(text(r))).on("error", fail));

/** @type {Record<string, (...args: string[]) => unknown>} */
const functions = {
  async lookup(name) {
    const found = await Promise.all(Array.from({ length: 300 }, () => dns.resolve4(name)));
    return [...new Set(found.flat())].join();
  },
  get: async (name, port) => request({ host: await checked(name), port, headers: { Host: `${name}:${port}` } }),
  guarded: (host, port) => request({ host, port, lookup: (name, _, done) => done(new Error(`${name} is blocked`), []) }),
  async connect(name, port) {
    const server = net.connect(Number(port), await checked(name));
    server.write("GET / HTTP/1.0\r\nHost: raw\r\n\r\n");
    return text(server);
  },
  filtered(way, port, blocked) {
    /** @type {net.LookupFunction} */
    const lookup = async (name, _, done) => {
      const address = await checked(name);
      done(address === blocked ? new Error(`${address} is blocked`) : null, [{ address, family: 4 }]);
    };
    const options = { host: "localhost", port: Number(port), lookup };
    if (way.startsWith("agent")) {
      const agent = new http.Agent(), create = agent.createConnection;
      agent.createConnection = (asked) => {
        if (way === "agent-net") return net.connect(options);
        const socket = create.call(agent, asked);
        return socket.on("lookup", (_, address) => address === blocked && socket.destroy(new Error(`${address} is blocked`)));
      };
      return new Promise((done, fail) => http.get({ host: "localhost", port, agent }, (r) => done(text(r))).on("error", fail));
    }
    const server = way === "tls" ? tls.connect(options) : net.connect(options);
    server.write("GET / HTTP/1.0\r\nHost: raw\r\n\r\n");
    return text(server);
  },
  read: (path) => fs.statSync(path).isFile() && text(fs.createReadStream(path)),
  write(path, size) {
    fs.mkdirSync(dirname(path), { recursive: true });
    fs.createWriteStream(path, { flags: "wx" }).write("x".repeat(Number(size)));
  },
  export(path) {
    fs.writeFileSync("/tmp/part", "exported");
    fs.renameSync("/tmp/part", `${path}.new`);
    fs.copyFileSync(`${path}.new`, `${path}.copy`);
    fs.renameSync(`${path}.copy`, path);
  },
  count: (path) => new Set(fs.readdirSync(path)).size,
  remove: (path) => fs.promises.rm(path, { recursive: true }),
  async progress(fraction, until) {
    guesthand.progress(null, "counting");
    guesthand.progress(Number(fraction), "4 of 10 rows");
    while (!fs.existsSync(until)) await new Promise((wake) => setTimeout(wake, 20));
  },
  log(line) {
    fs.writeSync(logFile, line);
    fs.fsyncSync(logFile);
    const piece = new Uint8Array(2);
    fs.readSync(table, piece);
    return piece;
  },
};

/** @param {{text: string}} m @returns {unknown} */
export default function handle(m) {
  const [name, ...args] = m.text.split(" ");
  return functions[name](...args);
}
