// What the runtime offers to this library: its host calls, and the functions that its files share.
module.exports = Reflect.get(globalThis, "guesthand")[Symbol.for("guesthand.runtime")];
