// What the npm package url uses of qs.
const { decode, encode } = require("node:querystring");

module.exports = { parse: (text) => decode(text), stringify: (values) => encode(values) };
