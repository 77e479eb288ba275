// Looks up names through the host, for applications that check a server's address before they connect.
const { host, shared } = require("./runtime.cjs");

const [skipped, notGranted, olderHost] = [-1, -2, -5];
const maxOpen = 64;
/** @type {Set<Promise<unknown>>} */
const open = new Set();

/** @param {string} name @returns {Promise<ArrayBuffer | number>} */
async function ask(name) {
  while (open.size >= maxOpen) await Promise.all(open);
  const id = host.callStart("dns_lookup", name, "", 0);
  if (id < 0) return id;
  const answer = new Promise((resolve) => shared.loop.watch(id, () => resolve(host.callWait(id))));
  open.add(answer);
  return answer.finally(() => open.delete(answer));
}

/** @param {string} address @returns {number} */
const familyOf = (address) => (address.includes(":") ? 6 : 4);

/**
 * Returns at least one address. Where the host makes no lookup, as for the database, the name takes its place.
 * @param {string} hostname @param {number} family 4, 6, or 0 for both @param {string} syscall
 * @returns {Promise<string[]>}
 */
async function addressesOf(hostname, family, syscall) {
  const failure = (/** @type {string} */ code, cause = "") =>
    Object.assign(new Error(`${syscall} ${code} ${hostname}${cause}`), { code, syscall, hostname });
  if (/^(\d+\.){3}\d+$|^[\da-f.]*:[\da-f:.]*$/i.test(hostname)) return [hostname];
  if (hostname === "guesthand") return ["127.0.0.1"]; // os.hostname()
  const answer = await ask(hostname);
  if (answer === skipped || answer === olderHost) return [hostname];
  if (answer === notGranted) throw failure("ENOTFOUND", ": not granted");
  if (typeof answer === "number") throw failure("EAI_AGAIN");
  /** @type {string[]} */
  const all = host.text(answer).match(/\S+/g) ?? [];
  const found = all.filter((address) => !family || familyOf(address) === family);
  if (found.length === 0) throw failure(all.length > 0 && syscall !== "getaddrinfo" ? "ENODATA" : "ENOTFOUND");
  return found;
}

module.exports = { addressesOf, familyOf };
