// Blob, File and FormData. They keep their bytes in memory.
import { install } from "../install.js";

const encoder = new TextEncoder();
const view = (data) =>
  ArrayBuffer.isView(data) ? new Uint8Array(data.buffer, data.byteOffset, data.byteLength) : new Uint8Array(data);

function join(parts) {
  const all = new Uint8Array(parts.reduce((sum, part) => sum + part.length, 0));
  let at = 0;
  for (const part of parts) {
    all.set(part, at);
    at += part.length;
  }
  return all;
}

class Blob {
  #bytes;
  constructor(parts = [], { type = "" } = {}) {
    this.#bytes = join(
      [...parts].map((part) => {
        if (part instanceof Blob) return part.#bytes;
        return part instanceof ArrayBuffer || ArrayBuffer.isView(part) ? view(part) : encoder.encode(String(part));
      }),
    );
    Object.defineProperty(this, "type", { value: String(type).toLowerCase(), enumerable: true });
  }
  get size() {
    return this.#bytes.length;
  }
  async arrayBuffer() {
    return this.#bytes.slice().buffer;
  }
  async bytes() {
    return this.#bytes.slice();
  }
  async text() {
    return new TextDecoder().decode(this.#bytes);
  }
  slice(start, end, type) {
    return new Blob([this.#bytes.slice(start, end)], { type });
  }
  stream() {
    return new Response(this.#bytes).body;
  }
  get [Symbol.toStringTag]() {
    return "Blob";
  }
}

class File extends Blob {
  constructor(parts, name, options = {}) {
    super(parts, options);
    Object.assign(this, { name: String(name), lastModified: options.lastModified ?? Date.now() });
  }
  get [Symbol.toStringTag]() {
    return "File";
  }
}

const quote = (name) => name.replace(/["\r\n]/g, encodeURIComponent);

class FormData {
  #entries = [];
  append(name, value, filename) {
    const isFile = value instanceof Blob;
    if (!isFile && (filename !== undefined || typeof value?.arrayBuffer === "function")) {
      throw new TypeError(`FormData needs the file ${name} as a global Blob or File`);
    }
    const file =
      isFile && (!(value instanceof File) || filename !== undefined)
        ? new File([value], filename ?? "blob", { type: value.type })
        : value;
    this.#entries.push([String(name), isFile ? file : String(value)]);
  }
  set(name, value, filename) {
    const at = this.#entries.findIndex(([key]) => key === String(name));
    this.delete(name);
    this.append(name, value, filename);
    if (at >= 0) this.#entries.splice(at, 0, this.#entries.pop());
  }
  delete(name) {
    this.#entries = this.#entries.filter(([key]) => key !== String(name));
  }
  get(name) {
    return this.getAll(name)[0] ?? null;
  }
  getAll(name) {
    return this.#entries.filter(([key]) => key === String(name)).map(([, value]) => value);
  }
  has(name) {
    return this.#entries.some(([key]) => key === String(name));
  }
  forEach(call, self) {
    for (const [name, value] of this) call.call(self, value, name, this);
  }
  *keys() {
    for (const [name] of this) yield name;
  }
  *values() {
    for (const [, value] of this) yield value;
  }
  entries() {
    return this.#entries.values();
  }
  [Symbol.iterator]() {
    return this.entries();
  }
  get [Symbol.toStringTag]() {
    return "FormData";
  }

  // Returns the body of a request (RFC 7578).
  encoded() {
    const boundary = `----guesthand${crypto.randomUUID()}`;
    const parts = this.#entries.flatMap(([name, value]) => {
      const head = `--${boundary}\r\nContent-Disposition: form-data; name="${quote(name)}"`;
      if (typeof value === "string") return [`${head}\r\n\r\n${value.replace(/\r?\n/g, "\r\n")}\r\n`];
      return [
        `${head}; filename="${quote(value.name)}"\r\nContent-Type: ${value.type || "application/octet-stream"}\r\n\r\n`,
        value,
        "\r\n",
      ];
    });
    return new Blob([...parts, `--${boundary}--\r\n`], { type: `multipart/form-data; boundary=${boundary}` });
  }

  // Reads the body of a request or response.
  static decode(bytes, type) {
    const form = new FormData();
    if (type.startsWith("application/x-www-form-urlencoded")) {
      for (const [name, value] of new URLSearchParams(new TextDecoder().decode(bytes))) form.append(name, value);
      return form;
    }
    const boundary = /boundary="?([^";]+)/.exec(type)?.[1];
    if (!boundary) throw new TypeError("the body is not a form");
    const text = new TextDecoder("latin1").decode(bytes); // one character for each byte
    let at = text.indexOf(`--${boundary}`);
    for (;;) {
      const start = text.indexOf("\r\n\r\n", at);
      const end = text.indexOf(`\r\n--${boundary}`, start);
      if (at >= 0 && text.startsWith(`--${boundary}--`, at)) return form;
      if (start < 0 || end < 0) throw new TypeError("the form is incomplete");
      const head = new TextDecoder().decode(bytes.subarray(at, start));
      const name = / name="([^"]*)"/i.exec(head)?.[1] ?? "";
      const filename = / filename="([^"]*)"/i.exec(head)?.[1];
      const content = bytes.slice(start + 4, end);
      if (filename === undefined) form.append(name, new TextDecoder().decode(content));
      else form.append(name, new File([content], filename, { type: /content-type: *([^\r]*)/i.exec(head)?.[1] }));
      at = end + 2;
    }
  }
}

install({ Blob, File, FormData });
