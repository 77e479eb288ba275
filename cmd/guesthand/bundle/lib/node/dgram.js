module.exports = Object.assign(require("guesthand:absent")("dgram", ["createSocket","Socket"]), {}, module.exports);
