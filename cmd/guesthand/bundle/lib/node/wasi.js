module.exports = Object.assign(require("guesthand:absent")("wasi", ["WASI"]), {}, module.exports);
