const { Socket, connect } = require("../socket.cjs");

/** @param {string} text @returns {boolean} */
const isIPv4 = (text) => /^(?:(?:25[0-5]|2[0-4]\d|1\d\d|[1-9]?\d)(?:\.(?!$)|$)){4}$/.test(text);

/** @param {string} text @returns {boolean} */
function isIPv6(text) {
  const address = String(text)
    .replace(/%[\da-z.:-]+$/i, "") // the zone
    .replace(/:([\d.]+)$/, (all, last) => (isIPv4(last) ? ":0:0" : all));
  const halves = address.split("::");
  const groups = halves.flatMap((half) => (half === "" ? [] : half.split(":")));
  const complete = halves.length === 1 ? groups.length === 8 : halves.length === 2 && groups.length < 8;
  return complete && groups.every((group) => /^[\da-f]{1,4}$/i.test(group));
}

const absent = [
  "BlockList",
  "createServer",
  "getDefaultAutoSelectFamily",
  "getDefaultAutoSelectFamilyAttemptTimeout",
  "Server",
  "setDefaultAutoSelectFamily",
  "setDefaultAutoSelectFamilyAttemptTimeout",
  "SocketAddress",
];

module.exports = {
  ...require("../absent.js").functions("net", absent),
  Socket,
  Stream: Socket,
  connect,
  createConnection: connect,
  isIP: (/** @type {string} */ text) => (isIPv4(text) ? 4 : isIPv6(text) ? 6 : 0),
  isIPv4,
  isIPv6,
};
