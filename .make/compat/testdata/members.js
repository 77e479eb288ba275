// The release's conformance handler, with one more operation: "members" lists the names that a handler can use.
import conform from "./handler.js";

/**
 * Returns the names of an object's properties, with those that it inherits.
 * @param {string} path
 * @param {object | null} object
 * @returns {string[]}
 */
function names(path, object) {
  if (object === null || object === Object.prototype || object === Function.prototype) return [];
  return [...Object.getOwnPropertyNames(object).map((name) => `${path}.${name}`), ...names(path, Object.getPrototypeOf(object))];
}

/** @param {guesthand.Message} message */
export default function (message) {
  if (message.text !== "members") return conform(message);
  const objects = {
    globalThis, guesthand, message, console, crypto, "crypto.subtle": crypto.subtle, kv: guesthand.kv, log: guesthand.log,
    Request: Request.prototype, Response: Response.prototype, Headers: Headers.prototype,
  };
  return Object.entries(objects).flatMap(([path, object]) => names(path, object)).join("\n");
}
