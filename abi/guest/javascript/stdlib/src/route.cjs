// Decides where a Socket's connection goes: to the handler's database, or to a server.
const { DatabaseTransport, isDatabase } = require("./database.cjs");
const { TCPTransport, isListed } = require("./tcp.cjs");

const { host, shared } = Reflect.get(globalThis, "guesthand")[Symbol.for("guesthand.runtime")];

const postgresPort = 5432;

/**
 * Calls open with the class of the transport. Scripts often connect at their top level, but a connection to a server
 * needs a message. So that waits for one.
 * @param {string} name @param {number} port @param {boolean} secure
 * @param {(transport: typeof DatabaseTransport | typeof TCPTransport) => void} open @returns {void}
 */
function route(name, port, secure, open) {
  const toDatabase = !secure && !isListed(name, port) && (port === postgresPort || isDatabase(name));
  const transport = toDatabase ? DatabaseTransport : TCPTransport;
  const starting = () => !shared.worker && !(host.attribute("job") instanceof ArrayBuffer);
  // `guesthand build` tries the top level with a database that has every name.
  const now = (toDatabase && port === postgresPort) || !starting() || (toDatabase && !isDatabase("?"));
  if (now) open(transport);
  else shared.loop.atFirstMessage(() => open(transport));
}

module.exports = { route };
