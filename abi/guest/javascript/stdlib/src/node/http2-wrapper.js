// Not one of Node's modules, but a package that opens a socket when it is imported. got imports it without need.
module.exports = require("guesthand:absent").functions("http2-wrapper", ["auto", "get", "request", "Agent"]);
