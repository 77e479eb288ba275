module.exports = Object.assign(require("guesthand:absent")("domain", ["Domain","createDomain","create"]), {}, module.exports);
