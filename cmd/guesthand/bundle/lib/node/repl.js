module.exports = Object.assign(require("guesthand:absent")("repl", ["start","writer","REPLServer","Recoverable","isValidSyntax"]), {}, module.exports);
