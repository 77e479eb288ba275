// What the runtime offers to this library: its host calls, and the functions that its files share.
const { host, shared } = Reflect.get(globalThis, "guesthand")[Symbol.for("guesthand.runtime")];

module.exports = { host, shared };
