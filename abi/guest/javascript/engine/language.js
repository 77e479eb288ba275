// What the language of Node 22 has, and QuickJS lacks.

(function () {
  "use strict";

  const { defineProperty } = Object;
  const { apply, construct } = Reflect;
  const { asyncIterator, iterator } = Symbol;
  const List = Array;

  /** @param {any} value */
  function isConstructor(value) {
    try {
      construct(new Proxy(value, { construct: () => ({}) }), []);
      return true;
    } catch {
      return false;
    }
  }

  /**
   * @param {any} kind
   * @param {any} items
   * @param {Function | undefined} map
   * @param {unknown} self
   */
  async function collect(kind, items, map, self) {
    if (map !== undefined && typeof map !== "function") throw new TypeError("the second argument of Array.fromAsync is not a function");
    const asynchronous = items[asyncIterator] ?? undefined;
    const method = asynchronous ?? items[iterator] ?? undefined;
    const Kind = isConstructor(kind) ? kind : List;
    let list;
    let count = 0;
    /** @param {object} to @param {unknown} value */
    const add = (to, value) => defineProperty(to, count++, { value, writable: true, enumerable: true, configurable: true });
    if (method !== undefined) {
      list = new Kind();
      // A loop over the items themselves would read their method a second time.
      const source = /** @type {any} */ ({ __proto__: null, [asynchronous === undefined ? iterator : asyncIterator]: () => apply(method, items, []) });
      for await (const value of source) add(list, map ? await apply(map, self, [value, count]) : value);
    } else {
      const length = Math.min(Math.max(Math.trunc(+items.length) || 0, 0), Number.MAX_SAFE_INTEGER);
      list = new Kind(length);
      while (count < length) {
        const value = await items[count];
        add(list, map ? await apply(map, self, [value, count]) : value);
      }
    }
    list.length = count;
    return list;
  }

  const { fromAsync } = {
    /** @param {unknown} items @param {Function} [map] @param {unknown} [self] */
    fromAsync(items, map = undefined, self = undefined) {
      return collect(this, items, map, self);
    },
  };
  defineProperty(Array, "fromAsync", { value: fromAsync, writable: true, configurable: true });
});
