// The payload "all" gives a line for each use of WebAssembly, which must be the same as in Node.
import { createHash } from "node:crypto";
import fs from "node:fs";

const { Module, Instance, Memory, Table, Global } = WebAssembly;
const bytes = fs.readFileSync("./api.wasm");
const api = new Module(bytes);
const importing = new Module(await fs.promises.readFile(new URL("imports.wasm", import.meta.url)));

let call;
const make = () => new Instance(api, { js: { call: (n) => call(n) } }).exports;
const a = make();
const thing = {};
a.count();
a.keep(thing);

function around(callback) {
  call = callback;
  return a.around(64);
}

function linked(changed) {
  const memory = new Memory({ initial: 1, maximum: 4 });
  const js = { pair: () => new Set([1, 2n]), memory, table: new Table({ element: "anyfunc", initial: 2 }), base: 3, ...changed };
  return { ...js, ...new Instance(importing, { js }).exports };
}

function caught(use) {
  try {
    return use();
  } catch (e) {
    return e === thing ? "the same object" : e.name;
  }
}

const uses = {
  state: () => [a.count(), make().count(), a.n.value, a.kept() === thing, make().kept()],
  setGlobal: () => [(a.n.value = 40), a.count()],
  undefinedReference: () => [a.keep(undefined), a.refs.get(0) === undefined],
  types: () => a.types(-(2n ** 63n), 0.1, 0.1),
  numberForBigInt: () => a.types(1),
  division: () => a.div(1, 0),
  behind: () => a.load(65533),
  before: () => a.load(-1),
  deep: () => a.deep(),
  exception: () => around(() => { throw thing; }),
  trapWithin: () => around(() => a.div(1, 0)),
  otherInstance: () => around(() => make().count()[0]),
  nested: () => around((n) => (n < 260 ? a.around(n + 4) : 0)),
  endlesslyNested: () => around(a.around),
  growth() {
    const old = a.memory.buffer;
    const sum = around(() => a.grow(4) + (new Int32Array(a.memory.buffer)[16] = 20));
    return [sum, old.byteLength, new Float64Array(a.memory.buffer, 65536).some(Boolean), a.grow(70000)];
  },
  passiveData: () => [a.late(), a.load(32), caught(a.late)],
  table: () => [a.funcs.get(1)(9, 2), a.funcs.get(0), a.indirect(1), caught(() => a.indirect(0)), caught(() => a.indirect(2))],
  grownTable: () => [a.funcs.grow(1, linked().table.get(0)), a.indirect(2), a.indirect(1)],
  changedTable: () => [a.funcs.set(1, a.load), caught(() => a.indirect(1))],
  sharedTable: () => [linked({ table: a.funcs, base: 5 }).base, a.indirect(0)],
  imports: () => [linked().pair(), linked().sum(), linked({ base: new Global({ value: "i32" }, 8) }).copy.value],
  tooFewResults: () => linked({ pair: () => [1] }).pair(),
  wrongImports: () => [{ pair: 1 }, { pair: a.div }, { base: 1n }, { table: a.refs }, { memory: a.memory }].map((c) => caught(() => linked(c))),
  noImports: () => new Instance(api),
  wrongMemories: () => [{}, { initial: -1 }, { initial: 2, maximum: 1 }].map((m) => caught(() => new Memory(m))),
  immutable: () => (linked().copy.value = 1),
  noModule: () => [caught(() => new Module(new Uint8Array(9))), caught(() => new Module("text"))],
  validate: () => [bytes, new Uint8Array(9), new Uint8Array([0, 97, 115, 109, 1, 0, 0, 0, 7, 5, 1, 1, 97, 2, 0])].map(WebAssembly.validate),
  outline: () => [JSON.stringify([Module.imports(importing), Module.exports(importing)]), a.memory, Module.customSections(api, "a")],
  file: () => [createHash("sha256").update(bytes).digest("hex"), fs.statSync("api.wasm").size, fs.existsSync("other/api.wasm")],
  garbage: () => Array.from({ length: 40 }, () => make().grow(64)).length,
};

const jobs = {
  all: () => Object.entries(uses).map(([name, use]) => `${name}: ${caught(use)}`).join("\n"),
  count: () => a.count(),
  spin: () => caught(a.spin),
  tooMuch: () => new Memory({ initial: 2000 }),
  unknown: () => new Module(Buffer.concat([bytes, Buffer.from([0, 1, 0])])),
};
export default (message) => jobs[message.text]();
