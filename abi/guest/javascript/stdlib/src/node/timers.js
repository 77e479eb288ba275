module.exports = { setTimeout, clearTimeout, setInterval, clearInterval, setImmediate, clearImmediate };
module.exports.promises = require("node:timers/promises");
