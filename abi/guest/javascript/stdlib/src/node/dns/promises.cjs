// The host looks up addresses. Queries for other records fail.
const { functions, mark, report } = require("../../absent.js");
const { addressesOf, familyOf } = require("../../lookup.cjs");

let defaultOrder = "verbatim";

/**
 * @param {string} name @param {number | {all?: boolean, family?: number | string, order?: string}} [given]
 * @returns {Promise<object>}
 */
async function lookup(name, given) {
  const { all = false, family, order = defaultOrder } = typeof given === "number" ? { family: given } : (given ?? {});
  const addresses = await addressesOf(name, Number(String(family ?? 0).replace("IPv", "")), "getaddrinfo");
  const found = addresses.map((address) => ({ address, family: familyOf(address) }));
  if (order !== "verbatim") found.sort((a, b) => (order === "ipv4first" ? a.family - b.family : b.family - a.family));
  return all ? found : found[0];
}

/** @param {number} family @param {string} name @param {{ttl?: boolean}} [options] @returns {Promise<unknown[]>} */
async function resolveFamily(family, name, options) {
  const addresses = await addressesOf(name, family, family === 4 ? "queryA" : "queryAaaa");
  return options?.ttl ? addresses.map((address) => ({ address, ttl: 0 })) : addresses;
}

/** @param {string} syscall @param {string} hostname @returns {Promise<never>} */
async function refuse(syscall, hostname) {
  const text = `dns.${syscall} is not available: a handler can look up only addresses`;
  throw report(Object.assign(new Error(text), { code: "ENOTIMP", syscall, hostname }));
}

/** @param {string} name @param {string} record @returns {Promise<unknown[]>} */
function resolve(name, record = "A") {
  const family = { A: 4, AAAA: 6 }[record];
  return family ? resolveFamily(family, name) : refuse("resolve", name);
}

const records = ["Any", "Caa", "Cname", "Mx", "Naptr", "Ns", "Ptr", "Soa", "Srv", "Txt"];
const refused = [...records.map((record) => `resolve${record}`), "reverse", "lookupService"];
const queries = {
  ...Object.fromEntries(refused.map((syscall) => [syscall, mark(refuse.bind(null, syscall))])),
  resolve,
  resolve4: resolveFamily.bind(null, 4),
  resolve6: resolveFamily.bind(null, 6),
};

class Resolver {
  /** The host ends each query within ten seconds. @returns {void} */
  cancel() {}
}
Object.assign(Resolver.prototype, queries);

const codes = [
  "NODATA", "SERVFAIL", "NOTFOUND", "NOTIMP", "REFUSED", "CONNREFUSED", "TIMEOUT", "CANCELLED", "ADDRGETNETWORKPARAMS",
  "BADFAMILY", "BADFLAGS", "BADHINTS", "BADNAME", "BADQUERY", "BADRESP", "BADSTR", "DESTRUCTION", "FILE", "FORMERR",
  "LOADIPHLPAPI", "NOMEM", "NONAME", "NOTINITIALIZED",
];

module.exports = {
  ...functions("dns", ["setServers"]),
  ...Object.fromEntries(codes.map((code) => [code, `E${code}`])),
  EOF: "EOF",
  ...queries,
  lookup,
  Resolver,
  getServers: () => [],
  getDefaultResultOrder: () => defaultOrder,
  setDefaultResultOrder: (/** @type {string} */ order) => void (defaultOrder = order),
};
