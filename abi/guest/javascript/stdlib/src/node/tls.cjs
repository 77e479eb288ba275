// The host does the TLS, and checks the certificate as the handler's tcp key says. So options such as ca and
// rejectUnauthorized have no effect.
const { errorFor, functions, isProbe, mark, report } = require("../absent.js");
/** @type {typeof import("../socket.cjs")} */
const { Socket } = /** @type {never} */ (require("node:net")); // the file itself would be bundled a second time

/** @typedef {import("../socket.cjs").Options & {socket?: unknown, servername?: string}} Options */

class TLSSocket extends Socket {
  encrypted = true;
  authorized = false;
  alpnProtocol = false;

  /** @param {unknown} [socket] @param {Options} [options] */
  constructor(socket, options = {}) {
    super(options);
    this.servername = options.servername || false;
    this.on("ready", () => {
      this.authorized = true;
      this.emit("secure");
      this.emit("secureConnect");
    });
    Socket.secure(this, options.servername || "", socket);
  }

  /** @returns {boolean} */
  isSessionReused() {
    return false;
  }

  /** @returns {undefined} */
  getSession() {}
}

// Only the host sees the certificate. Packages that can do without it get an empty one.
const peerCertificate = "tls.TLSSocket.getPeerCertificate";
Reflect.set(TLSSocket.prototype, "getPeerCertificate", mark(() => {
  if (isProbe(peerCertificate)) return {};
  throw errorFor(peerCertificate);
}));

/** @param {unknown[]} args @returns {TLSSocket} */
function connect(...args) {
  /** @type {Options} */
  const options = Object.assign({}, Socket.optionsOf(args), ...args.filter((arg) => typeof arg === "object"));
  const socket = new TLSSocket(options.socket, options).setTimeout(options.timeout ?? 0);
  const listener = args[args.length - 1];
  if (typeof listener === "function") socket.once("secureConnect", /** @type {() => void} */ (listener));
  return options.socket ? socket : socket.connect(options);
}

class SecureContext {}

/**
 * Accepts what getPeerCertificate returns, because the host has checked the name.
 * @param {string} name @param {object} certificate @returns {Error | undefined}
 */
function checkServerIdentity(name, certificate) {
  if (Object.keys(certificate).length === 0) return undefined;
  return report(new Error(`tls.checkServerIdentity cannot check a certificate for ${name} in a handler`));
}

const absent = ["convertALPNProtocols", "createSecurePair", "createServer", "getCiphers", "Server"];

module.exports = {
  ...functions("tls", absent),
  TLSSocket,
  connect,
  SecureContext,
  createSecureContext: () => new SecureContext(),
  checkServerIdentity,
  rootCertificates: [],
  DEFAULT_MIN_VERSION: "TLSv1.2",
  DEFAULT_MAX_VERSION: "TLSv1.3",
};
