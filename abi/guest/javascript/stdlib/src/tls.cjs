/** Without a code, drivers would take it for a lost connection, and try again. @param {string} what @returns {Error} */
function withoutTLS(what) {
  const text =
    `${what} is not available in handlers. For PostgreSQL, leave TLS to the host: take sslmode and ssl out of ` +
    "the handler's connection settings, and put sslmode into the url under [databases.NAME]";
  return Object.assign(new Error(text), { code: "ERR_NO_CRYPTO" });
}

module.exports = { withoutTLS };
