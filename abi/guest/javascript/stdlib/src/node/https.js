module.exports = require("node:http").client("https:");
