const { withoutTLS } = require("../tls.cjs");

const functions = [
  "checkServerIdentity",
  "connect",
  "convertALPNProtocols",
  "createSecureContext",
  "createSecurePair",
  "createServer",
  "getCiphers",
  "SecureContext",
  "Server",
  "TLSSocket",
];

module.exports = { constants: {} };
for (const name of functions) {
  Reflect.set(module.exports, name, function () {
    throw withoutTLS(`tls.${name}`);
  });
}
