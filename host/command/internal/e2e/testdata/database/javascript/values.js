// The values and errors of guesthand.sql.
import assert from "node:assert";

const { sql } = guesthand;
const bytes = Uint8Array.of(0, 92, 255);
const day = new Date("2026-01-02");
const time = new Date("2026-01-02T03:04:05.678Z");

// Each value comes back as it went in, also in an array.
const values = {
  boolean: [true, false],
  smallint: [-32768],
  integer: [7],
  bigint: [2 ** 53 - 1, 2n ** 53n + 1n, -(2n ** 63n)],
  real: [1.5],
  "double precision": [0.1, 1e300, NaN, -Infinity],
  numeric: ["12345678901234567890.0123456789"],
  text: ["", "NULL", ' {a,"b"}\\\n', "grüner 茶 𝄞", "\\", '\\"\\\\'],
  varchar: ["a"],
  bytea: [bytes, new Uint8Array(0)],
  json: [{ a: [1, "ü"] }, [1, { b: null }], []],
  jsonb: [{ a: 'x"\\' }, ["a"], [], 1.5],
  uuid: ["018f2c6e-7f0a-7c51-9d2c-1f0b7a3f4c11"],
  date: [day, Infinity],
  timestamp: [time, -Infinity],
  timestamptz: [time, new Date("0033-01-01"), new Date("-000043-03-15"), new Date("+012345-01-01")],
  interval: ["1 day 02:00:00"],
};

const one = (text, ...values) => Object.values(sql(text, values).rows[0])[0];

function checkValues() {
  for (const [type, all] of Object.entries(values)) {
    for (const value of [...all, null]) assert.deepStrictEqual(one(`SELECT $1::${type}`, value), value);
    for (const list of [[...all, null], []]) assert.deepStrictEqual(one(`SELECT $1::${type}[]`, list), list);
  }
  assert.deepStrictEqual(one("SELECT $1::int[]", [[1], [2]]), [[1], [2]]);
  assert.deepStrictEqual(one("SELECT '[0:1]={1,2}'::int[]"), [1, 2]);
  assert.strictEqual(one("SELECT ARRAY[repeat('a ', 2000000)]")[0].length, 4_000_000);
  assert.strictEqual(one("SELECT point(1, 2)"), "(1,2)");
  assert.deepStrictEqual(Object.keys(sql('SELECT 1 AS "__proto__"').rows[0]), ["__proto__"]);

  sql("BEGIN");
  for (const zone of ["America/St_Johns", "Asia/Kolkata"]) {
    sql(`SET LOCAL TimeZone = '${zone}'`);
    for (const at of [time, new Date("1800-01-01")]) assert.deepStrictEqual(one("SELECT $1::timestamptz", at), at);
  }
  sql("ROLLBACK");
}

function checkResults() {
  assert.deepStrictEqual(sql`SELECT ${1}::int AS a, ${"x"}::text AS b`, { rows: [{ a: 1, b: "x" }], columns: ["a", "b"], count: 1 });
  assert.deepStrictEqual(sql("SELECT id FROM products WHERE false"), { rows: [], columns: ["id"], count: 0 });
  assert.deepStrictEqual(sql("UPDATE products SET id = id"), { rows: [], columns: [], count: 1 });
}

function checkErrors() {
  assert.throws(() => sql("INSERT INTO products VALUES (7, '')"), guesthand.SQLError);
  assert.throws(() => sql("INSERT INTO products VALUES (7, '')"), {
    code: "23505",
    message: /duplicate key/,
    detail: "Key (id)=(7) already exists.",
    constraint: "products_pkey",
  });
  assert.throws(() => sql("SELEC $1", [[1]]), { code: "42601" });
  for (const [value, cause] of [
    [undefined, "undefined"],
    [[1, undefined], "undefined"],
    [new Map(), "a Map"],
    [() => {}, "a Function"],
    [Symbol(), "a Symbol"],
    [new Date(NaN), "invalid Date"],
    ["a\0", "U\\+0000"],
    ["\ud800", "surrogate"],
    [{ a: 1n }, "BigInt"],
  ]) {
    assert.throws(() => sql("SELECT $1::int, $2::text", [1, value]), new RegExp(`cannot send \\$2: .*${cause}`, "i"));
  }
  assert.throws(() => sql("SELECT $1", 1), /an array of values/);
  assert.throws(() => sql("SELECT 1\0"), /U\+0000/);
  assert.throws(() => sql("SELECT '\ud800'"), /cannot send the statement: .*surrogate/);
  assert.throws(() => sql`SELECT regexp_replace(${"a"}, '(a)', '\1')`, /invalid escape/);
  assert.throws(() => sql("COPY products FROM STDIN"), /cannot COPY/);
  assert.throws(() => sql("COPY products TO STDOUT"), /cannot COPY/);
}

export default function () {
  checkErrors();
  checkValues();
  checkResults();
  return "checked";
}
