module.exports = Object.assign(require("guesthand:absent")("inspector/promises", ["open","close","url","waitForDebugger","Session"]), {}, module.exports);
