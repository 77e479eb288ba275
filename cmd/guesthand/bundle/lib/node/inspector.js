module.exports = Object.assign(require("guesthand:absent")("inspector", ["open","close","url","waitForDebugger","Session"]), {}, module.exports);
