// Converts values for guesthand.sql, to and from the text in which PostgreSQL sends them.

/**
 * @typedef {object} Host The runtime's host calls that this file uses.
 * @property {(bytes: Uint8Array, start: number, end: number) => string} toHex
 * @property {(text: string) => ArrayBuffer} fromHex
 *
 * @typedef {object} Shared What web.js provides, and what this file adds.
 * @property {(data: ArrayBuffer | ArrayBufferView) => Uint8Array} view
 * @property {(type: number) => ((text: string) => unknown) | undefined} sqlReader
 * @property {(value: unknown, type: number | undefined) => string | null} sqlText
 */
(function (/** @type {Host} */ host, /** @type {Shared} */ shared) {
  "use strict";

  /** @param {string} text @returns {number | bigint} */
  const integer = (text) => (Number.isSafeInteger(Number(text)) ? Number(text) : BigInt(text));

  /** @param {string} text @returns {Uint8Array} */
  function bytes(text) {
    if (!text.startsWith("\\x")) throw new TypeError("sql reads bytea only with bytea_output = hex");
    return new Uint8Array(host.fromHex(text.slice(2)));
  }

  const timestamp = /^(\d+)-(\d\d)-(\d\d)(?: (\d\d):(\d\d):(\d\d)(?:\.(\d{1,3})\d*)?(?:([+-])([\d:]+))?)?( BC)?$/;

  /** A time without a zone counts as UTC. @param {string} text @returns {Date | number} */
  function date(text) {
    if (text.endsWith("infinity")) return text[0] === "-" ? -Infinity : Infinity;
    const parts = timestamp.exec(text);
    if (!parts) throw new TypeError(`sql reads dates only with DateStyle = ISO, and got ${text}`);
    const [, year, month, day, hours = 0, minutes = 0, seconds = 0, fraction = "", sign, zone = "0", bc] = parts;
    const offset = zone.split(":").reduce((sum, part, i) => sum + Number(part) * 60 ** (2 - i), 0);
    const value = new Date(0);
    value.setUTCFullYear(bc ? 1 - Number(year) : Number(year), Number(month) - 1, Number(day));
    value.setUTCHours(+hours, +minutes, +seconds + (sign === "-" ? offset : -offset), +fraction.padEnd(3, "0"));
    if (Number.isNaN(value.getTime())) throw new RangeError(`a Date cannot hold ${text}`);
    return value;
  }

  /** Returns where the item of an array ends. @param {string} text @param {number} start @returns {number} */
  function itemEnd(text, start) {
    let at = start;
    if (text[start] !== '"') {
      while (at < text.length && text[at] !== "," && text[at] !== "}") at++;
      return at;
    }
    for (let escaped = true; escaped; ) {
      at = text.indexOf('"', at + 1);
      if (at < 0) return text.length;
      escaped = false;
      for (let before = at - 1; text[before] === "\\"; before--) escaped = !escaped;
    }
    return at + 1;
  }

  /** @param {string} item @returns {string} */
  const unquoted = (item) => item.slice(1, -1).split("\\\\").map((part) => part.replaceAll("\\", "")).join("\\");

  /**
   * A regular expression would need many times the memory of a long item.
   * @param {string} text Like {{1,NULL},{"a b",c}}. Bounds such as [0:1]= may come first.
   * @param {(text: string) => unknown} read @returns {unknown}
   */
  function array(text, read) {
    /** @type {unknown[][]} */
    const open = [[]];
    for (let at = text.indexOf("{"); at < text.length; at++) {
      const list = open[open.length - 1];
      if (text[at] === "{") list.push((open[open.length] = []));
      else if (text[at] === "}") open.pop();
      else if (text[at] !== ",") {
        const item = text.slice(at, itemEnd(text, at));
        list.push(item === "NULL" ? null : read(item[0] === '"' ? unquoted(item) : item));
        at += item.length - 1;
      }
    }
    return open[0][0];
  }

  const json = 114;
  const jsonb = 3802;
  const jsonArrays = [199, 3807];

  /** @type {[number, number, (text: string) => unknown][]} The ids of a type and of its array, and its reader. */
  const types = [
    [16, 1000, (text) => text === "t"],
    [17, 1001, bytes],
    [20, 1016, integer],
    [21, 1005, Number], // smallint
    [23, 1007, Number], // integer
    [26, 1028, Number], // oid
    [700, 1021, Number], // real
    [701, 1022, Number], // double precision
    [json, jsonArrays[0], JSON.parse],
    [jsonb, jsonArrays[1], JSON.parse],
    [1082, 1182, date],
    [1114, 1115, date], // timestamp
    [1184, 1185, date], // timestamptz
  ];
  // Arrays of "char", name, text, char, varchar, numeric, uuid, time, timetz, interval, cidr and inet.
  const textArrays = [1002, 1003, 1009, 1014, 1015, 1231, 2951, 1183, 1270, 1187, 651, 1041];

  /** @type {Map<number, (text: string) => unknown>} */
  const readers = new Map();
  for (const [id, arrayID, read] of types) readers.set(id, read).set(arrayID, (text) => array(text, read));
  for (const id of textArrays) readers.set(id, (text) => array(text, String));

  shared.sqlReader = (type) => readers.get(type);

  /** @param {Date} value @returns {string} */
  function dateText(value) {
    const year = value.getUTCFullYear();
    if (Number.isNaN(year)) throw new TypeError("it is an invalid Date");
    const digits = String(year < 1 ? 1 - year : year).padStart(4, "0");
    return digits + value.toISOString().slice(-20) + (year < 1 ? " BC" : "");
  }

  /** @param {unknown[]} list @param {(item: unknown) => string | null} write @returns {string} */
  function arrayText(list, write) {
    const items = Array.from(list, (item) => {
      if (Array.isArray(item) && write !== jsonText) return arrayText(item, write);
      const text = write(item);
      return text === null ? "NULL" : `"${text.replaceAll("\\", "\\\\").replaceAll('"', '\\"')}"`;
    });
    return `{${items.join(",")}}`;
  }

  /** @param {unknown} value @returns {string | null} */
  const jsonText = (value) => (typeof value === "object" && value ? JSON.stringify(value) : valueText(value));

  /** @param {unknown} value @returns {string | null} */
  function valueText(value) {
    if (typeof value === "string") {
      if (value.includes("\0")) throw new TypeError("PostgreSQL's text cannot hold the character U+0000");
      if (!(/** @type {string & {isWellFormed(): boolean}} */ (value).isWellFormed())) {
        throw new TypeError("it has half of a surrogate pair");
      }
      return value;
    }
    if (typeof value === "number" || typeof value === "bigint" || typeof value === "boolean") return String(value);
    if (value === null) return null;
    if (value === undefined) throw new TypeError("it is undefined; pass null for NULL");
    if (value instanceof Date) return dateText(value);
    if (value instanceof ArrayBuffer || ArrayBuffer.isView(value)) {
      return `\\x${host.toHex(shared.view(value), 0, value.byteLength)}`;
    }
    const prototype = Object.getPrototypeOf(value);
    if (prototype === Object.prototype || prototype === null) return JSON.stringify(value);
    throw new TypeError(`it is a ${prototype.constructor?.name}; pass a string, or a plain object for JSON`);
  }

  // Only an array needs the type of its parameter.
  shared.sqlText = (value, type) => {
    if (!Array.isArray(value)) return valueText(value);
    if (type === json || type === jsonb) return JSON.stringify(value);
    return arrayText(value, jsonArrays.includes(type ?? 0) ? jsonText : valueText);
  };
});
