// Drizzle asks for the kind of each part of a query many times, and walks through all its base classes for each no.

const entityKind = Symbol.for("drizzle:entityKind");

/** @type {WeakMap<Function, unknown[]>} */
export const known = new WeakMap();

/** Returns the kinds of a class and its bases. @param {Function} type @returns {unknown[]} */
export function learn(type) {
  const kinds = [];
  for (let base = type; base && entityKind in base; base = Object.getPrototypeOf(base)) kinds.push(base[entityKind]);
  known.set(type, kinds);
  return kinds;
}
