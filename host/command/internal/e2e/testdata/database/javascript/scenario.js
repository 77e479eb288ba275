// What every library has to do. Each file beside this one says how its library does the steps.
import assert from "node:assert";

const order = (ref) => ({
  ref,
  doc: { a: [1, "ü"], b: null },
  tags: ["a b", 'c"d', "𝄞"],
  total: "12345678901234567890.0123456789",
  at: new Date("2026-01-02T03:04:05.678Z"),
  note: null,
  data: Buffer.from([0, 92, 255]),
});

// Returns a function that writes an order in a transaction, which then fails.
const failing = (library, ref) => async (tx) => {
  await library.insert(tx, order(ref));
  throw new RangeError("undo");
};

async function everything(library, db, id) {
  await library.insert(db, order(`${id} plain`));
  const row = await library.read(db, `${id} plain`);
  assert.deepStrictEqual({ ...row, data: Buffer.from(row.data) }, order(`${id} plain`));

  const duplicate = await library.insert(db, order(`${id} plain`)).catch((e) => e);
  assert.strictEqual(library.state(duplicate), "23505");

  await library.transaction(db, async (tx) => {
    await library.insert(tx, order(`${id} outer`));
    await library.nested(tx, (inner) => library.insert(inner, order(`${id} inner`)));
    await assert.rejects(library.nested(tx, failing(library, `${id} undone inside`)), RangeError);
  });
  await assert.rejects(library.transaction(db, failing(library, `${id} undone`)), RangeError);
  await library.more?.(db);
}

async function steps(library, db, id) {
  await library.insert(db, order(`${id} before`));
  (await fetch(guesthand.config("server"))).check();
  await library.insert(db, order(`${id} after`));
}

// A library that sends statements when it connects has asksAtConnect, because it cannot do that at the top level.
export async function handler(library) {
  let db = guesthand.config("connect") === "top" && !library.asksAtConnect ? await library.connect() : undefined;
  return async (message) => {
    db ??= await library.connect();
    await (guesthand.config("server") ? steps : everything)(library, db, message.text);
    return library.product(db, 7);
  };
}
