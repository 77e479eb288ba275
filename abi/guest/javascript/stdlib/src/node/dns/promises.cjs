// The host finds a server's address when it connects, and tcp.allow lists names. So lookup returns the name in the
// place of the address, and queries for records fail.

/** @param {string} name @param {{all?: boolean}} [options] @returns {Promise<object>} */
async function lookup(name, options) {
  const found = { address: name, family: String(name).includes(":") ? 6 : 4 };
  return options?.all ? [found] : found;
}

const records = ["", "4", "6", "Any", "Caa", "Cname", "Mx", "Naptr", "Ns", "Ptr", "Soa", "Srv", "Txt"];
const queries = Object.fromEntries(
  [...records.map((record) => `resolve${record}`), "reverse", "lookupService"].map((syscall) => [
    syscall,
    async (/** @type {string} */ hostname) => {
      const text = `dns.${syscall} is not available: a handler connects by name, and cannot query DNS`;
      throw Object.assign(new Error(text), { code: "ENOTIMP", syscall, hostname });
    },
  ]),
);

class Resolver {
  /** No query is ever under way. @returns {void} */
  cancel() {}
}
Object.assign(Resolver.prototype, queries);

const codes = ["NODATA", "SERVFAIL", "NOTFOUND", "NOTIMP", "REFUSED", "CONNREFUSED", "TIMEOUT", "CANCELLED"];

module.exports = {
  ...require("../../absent.js")("dns", ["setServers"]),
  ...Object.fromEntries(codes.map((code) => [code, `E${code}`])),
  ...queries,
  lookup,
  Resolver,
  getServers: () => [],
  getDefaultResultOrder: () => "verbatim",
  setDefaultResultOrder() {}, // there is only one result
};
