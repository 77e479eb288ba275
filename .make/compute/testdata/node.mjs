// Gives each line of its input to a handler in Node, and prints the result. The handler is a script, or a module that
// needs no more of the host than its sections, its payload and its result.
import { readFileSync } from "node:fs";
import process from "node:process";
import { createInterface } from "node:readline";
import { WASI } from "node:wasi";

function instantiate(file) {
  const module = new WebAssembly.Module(readFileSync(file));
  const wasi = new WASI({ version: "preview1" });
  const view = (at, size) => new Uint8Array(instance.exports.memory.buffer, at, size);
  let payload, result;
  const host = {
    payload_size: () => payload?.length ?? notGranted(),
    payload_read(dst, size, offset) {
      const part = payload.subarray(offset, offset + size);
      view(dst, size).set(part);
      return part.length;
    },
    result_write(at, size) {
      result += new TextDecoder().decode(view(at, size));
      return 0;
    },
    attribute_read(name, nameSize, dst, size) {
      const wanted = new TextDecoder().decode(view(name, nameSize));
      const [section] = wanted.startsWith("section.") ? WebAssembly.Module.customSections(module, wanted.slice(8)) : [];
      if (section) view(dst, size).set(new Uint8Array(section).subarray(0, size));
      return section?.byteLength ?? -1;
    },
    remaining: () => 3600000n,
  };
  const notGranted = () => -2;
  for (const { name } of WebAssembly.Module.imports(module)) host[name] ??= notGranted;
  const instance = new WebAssembly.Instance(module, { guesthand_v1: host, wasi_snapshot_preview1: wasi.wasiImport });
  wasi.initialize(instance);
  return ({ bytes }) => {
    [payload, result] = [bytes, ""];
    return instance.exports.handle() === 0n ? result : "failed: the handler did not succeed";
  };
}

const file = process.argv[2];
const handle = file.endsWith(".wasm") ? instantiate(file) : (await import(file)).default;
for await (const line of createInterface({ input: process.stdin })) {
  process.stdout.write(handle({ bytes: new TextEncoder().encode(line) }) + "\n");
}
