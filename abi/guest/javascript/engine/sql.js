// guesthand.sql, and the connections to the host's database that it shares with node:net. They carry PostgreSQL's wire
// protocol: https://www.postgresql.org/docs/current/protocol-message-formats.html

/**
 * @typedef {object} Host The runtime's host calls that this file uses.
 * @property {(name: string, target: string, body: guesthand.Data, ms: number) => number} callStart
 * @property {(id: number) => ArrayBuffer | number} callWait
 * @property {(text: string) => number} textSize
 * @property {(bytes: Uint8Array, start: number, end: number, text: string) => number} writeText
 * @property {(bytes: Uint8Array, start: number, end: number) => string | undefined} readText
 *
 * @typedef {(bytes: Uint8Array, time?: number) => ArrayBuffer} Connection Sends bytes, and returns the answer.
 *
 * @typedef {object} Shared What other files provide, and what this file adds.
 * @property {(doing: string, code: number) => number} check
 * @property {(type: number) => ((text: string) => unknown) | undefined} sqlReader
 * @property {(value: unknown, type: number | undefined) => string | null} sqlText
 * @property {(database: string, doing: string) => Connection} connectDatabase
 * @property {{tellSide(isStatement: boolean): void}} [worker]
 * @property {unknown} sql
 * @property {unknown} SQLError
 */
(function (/** @type {Host} */ host, /** @type {Shared} */ shared) {
  "use strict";

  const { check, sqlReader, sqlText } = shared;

  let connections = 0; // the host tells them apart by their numbers

  shared.connectDatabase = (database, doing) => {
    const target = `${database}/${++connections}`;
    /** @type {Connection} */
    const send = (bytes, time = 0) => {
      shared.worker?.tellSide(Object(bytes)[0] !== 0x58); // not for Terminate, which pools send on a timer
      const answer = host.callWait(check(doing, host.callStart("sql_send", target, bytes, time)));
      if (typeof answer === "number") check(doing, answer);
      return /** @type {ArrayBuffer} */ (answer);
    };
    return Object.assign(send, { target });
  };

  // No name means the handler's database. This connection needs no handshake.
  const send = shared.connectDatabase("", "sql");

  class SQLError extends Error {
    /** @param {Record<string, string | undefined>} fields By their letters in an ErrorResponse. */
    constructor(fields) {
      super(fields.M);
      this.code = fields.C;
      this.detail = fields.D;
      this.hint = fields.H;
      this.table = fields.t;
      this.column = fields.c;
      this.constraint = fields.n;
    }
  }
  Object.defineProperty(SQLError.prototype, "name", { value: "SQLError", configurable: true, writable: true });

  /** @param {string} text A byte for each character. @returns {Uint8Array} */
  const constant = (text) => Uint8Array.from(text, (character) => character.charCodeAt(0));
  const sync = "S\0\0\0\x04";
  const describeStatement = constant(`D\0\0\0\x06S\0${sync}`);
  const describeAndExecute = constant(`D\0\0\0\x06P\0E\0\0\0\x09\0\0\0\0\0${sync}`);
  const copyFail = constant(`f\0\0\0\x05\0${sync}`);
  const mostValues = 65535;

  /**
   * Returns Parse, then Bind if there are values, then the rest. New bytes are 0, which ends texts and leaves names
   * and lists empty.
   * @param {string} text @param {(string | null)[] | undefined} values @param {Uint8Array} rest @returns {Uint8Array}
   */
  function request(text, values, rest) {
    const parse = 9 + host.textSize(text);
    let bind = values ? 13 : 0;
    for (const value of values ?? []) bind += 4 + (value === null ? 0 : host.textSize(value));
    const bytes = new Uint8Array(parse + bind + rest.length);
    const numbers = new DataView(bytes.buffer);
    bytes[0] = 0x50; // P
    numbers.setInt32(1, parse - 1);
    host.writeText(bytes, 6, parse, text);
    if (values) {
      bytes[parse] = 0x42; // B
      numbers.setInt32(parse + 1, bind - 1);
      numbers.setUint16(parse + 9, values.length);
      let at = parse + 11;
      for (const value of values) {
        const size = value === null ? -1 : host.writeText(bytes, at + 4, bytes.length, value);
        numbers.setInt32(at, size);
        at += 4 + Math.max(size, 0);
      }
    }
    bytes.set(rest, parse + bind);
    return bytes;
  }

  // What the server has said about a statement.
  class Answer {
    /** @type {Record<string, unknown>[]} */
    rows = [];
    /** @type {string[]} */
    columns = [];
    /** @type {(((text: string) => unknown) | undefined)[]} For each column. Without one, it stays text. */
    readers = [];
    /** @type {number[]} Of the parameters. */
    types = [];
    count = 0;
    at = 0;

    /** @param {ArrayBuffer} buffer */
    constructor(buffer) {
      this.bytes = new Uint8Array(buffer);
      this.numbers = new DataView(buffer);
      while (this.at < this.bytes.length) {
        const type = String.fromCharCode(this.bytes[this.at]);
        const end = this.at + 1 + this.numbers.getInt32(this.at + 1);
        this.at += 5;
        this.message(type);
        this.at = end;
      }
    }

    /** @param {string} type @returns {void} */
    message(type) {
      switch (type) {
        case "D":
          return this.row();
        case "T":
          for (let n = this.short(); n > 0; n--, this.at += 18) {
            this.columns.push(this.string());
            this.readers.push(sqlReader(this.numbers.getUint32(this.at + 6)));
          }
          return;
        case "t":
          for (let n = this.short(); n > 0; n--, this.at += 4) this.types.push(this.numbers.getUint32(this.at));
          return;
        case "C": {
          const tag = this.string(); // such as "INSERT 0 3" or "BEGIN"
          this.count = Number(tag.slice(tag.lastIndexOf(" ") + 1)) || 0;
          return;
        }
        case "E": {
          /** @type {Record<string, string>} */
          const fields = {};
          while (this.bytes[this.at]) fields[String.fromCharCode(this.bytes[this.at++])] = this.string();
          throw new SQLError(fields);
        }
        case "G":
        case "H":
          if (type === "G") send(copyFail);
          throw new TypeError("sql cannot COPY from STDIN or to STDOUT: use a library, such as pg-copy-streams");
      }
    }

    /** @returns {void} */
    row() {
      /** @type {Record<string, unknown>} */
      const row = {};
      for (let i = 0, n = this.short(); i < n; i++) {
        const size = this.numbers.getInt32(this.at);
        this.at += 4;
        const name = this.columns[i];
        const read = this.readers[i];
        const value = size < 0 ? null : read ? read(this.text(size)) : this.text(size);
        if (name !== "__proto__") row[name] = value;
        else Object.defineProperty(row, name, { value, enumerable: true, configurable: true, writable: true });
      }
      this.rows.push(row);
    }

    /** @returns {number} */
    short() {
      return this.numbers.getUint16((this.at += 2) - 2);
    }

    /** @param {number} size @returns {string} */
    text(size) {
      const text = host.readText(this.bytes, this.at, (this.at += size));
      if (text === undefined) throw new TypeError("sql reads text only with client_encoding = UTF8");
      return text;
    }

    /** @returns {string} */
    string() {
      const text = this.text(this.bytes.indexOf(0, this.at) - this.at);
      this.at++;
      return text;
    }
  }

  /** @param {string} what @param {unknown} e @returns {TypeError} */
  const unsent = (what, e) => new TypeError(`sql cannot send ${what}: ${e instanceof Error ? e.message : e}`);

  /** @param {string} text @param {unknown[]} values @returns {guesthand.SQLResult} */
  function run(text, values) {
    try {
      sqlText(text, undefined);
    } catch (e) {
      throw unsent("the statement", e);
    }
    if (values.length > mostValues) throw new RangeError(`sql: a statement can have ${mostValues} values at most`);
    // An array is written in one way for JSON, and in another for an array of SQL. Only the server knows which it is.
    const types = values.some(Array.isArray) ? new Answer(send(request(text, undefined, describeStatement))).types : [];
    const texts = [];
    for (let i = 0; i < values.length; i++) {
      try {
        texts.push(sqlText(values[i], types[i]));
      } catch (e) {
        throw unsent(`$${i + 1}`, e);
      }
    }
    const { rows, columns, count } = new Answer(send(request(text, texts, describeAndExecute)));
    return { rows, columns, count };
  }

  /** @param {unknown} text @param {unknown[]} rest @returns {guesthand.SQLResult} */
  function sql(text, ...rest) {
    if (Array.isArray(text) && "raw" in text) {
      // A tag gets undefined for a part with an escape that JavaScript cannot read, such as \1.
      if (text.includes(undefined)) throw new SyntaxError("sql: the template has an invalid escape; write \\\\ for a backslash");
      return run(text.reduce((all, part, i) => `${all}$${i}${part}`), rest);
    }
    const values = rest[0] ?? [];
    if (typeof text === "string" && rest.length <= 1 && Array.isArray(values)) return run(text, values);
    throw new TypeError('sql needs a text and an array of values, as in sql("SELECT $1, $2", [1, "a"])');
  }

  shared.sql = sql;
  shared.SQLError = SQLError;
});
