module.exports = Object.assign(require("guesthand:absent")("trace_events", ["createTracing","getEnabledCategories"]), {}, module.exports);
