const { format, parse, resolve, resolveObject, Url } = require("url/");

function formatURL(url, { auth = true, fragment = true, search = true, unicode } = {}) {
  const copy = new URL(url);
  if (!auth) copy.username = copy.password = "";
  if (!fragment) copy.hash = "";
  if (!search) copy.search = "";
  return unicode ? copy.href.replace(copy.hostname, domainToUnicode) : copy.href;
}

const domainToASCII = (domain) => (URL.canParse(`http://${domain}`) ? new URL(`http://${domain}`).hostname : "");
const domainToUnicode = (domain) => require("node:punycode").toUnicode(domainToASCII(domain));

module.exports = {
  format: (url, options) => (url instanceof URL ? formatURL(url, options) : format(url, options)),
  parse,
  resolve,
  resolveObject,
  Url,
  URL,
  URLSearchParams,
  fileURLToPath(url) {
    const { protocol, pathname } = new URL(url);
    if (protocol !== "file:") throw new TypeError("The URL must be of scheme file");
    return decodeURIComponent(pathname);
  },
  pathToFileURL: (path) => new URL(`file://${encodeURI(path.replace(/^\/?/, "/")).replace(/[?#]/g, encodeURIComponent)}`),
  domainToASCII,
  domainToUnicode,
  urlToHttpOptions: ({ protocol, hostname, hash, search, pathname, href, port, username, password }) => ({
    protocol, hostname: hostname.replace(/^\[|\]$/g, ""), hash, search, pathname, path: pathname + search, href,
    ...(port && { port: Number(port) }),
    ...((username || password) && { auth: decodeURIComponent(`${username}:${password}`) }),
  }),
};
