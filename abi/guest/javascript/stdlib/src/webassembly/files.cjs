// The .wasm files that the build has found, for node:fs and fetch.
const { shared } = require("../runtime.cjs");
const { decode, view } = require("../compute.cjs");
const { section } = require("./common.cjs");

/**
 * @typedef {object} Carried
 * @property {string} digest
 * @property {number} size
 * @property {string} path As it was found in the project, with a slash in front.
 * @property {string} by The source that names it.
 */

/**
 * All sources are in the folder / at run time. So a path only has to be the end of a file's path. Between several such
 * files, the source that asks decides.
 * @param {Carried[]} files @param {string} path
 */
function find(files, path) {
  if (!path.endsWith(".wasm") || path.startsWith("/tmp/")) return undefined;
  let end = "";
  for (const part of path.split("/")) {
    if (part === "..") end = end.slice(0, end.lastIndexOf("/"));
    else if (part && part !== ".") end += `/${part}`;
  }
  const found = files.filter((f) => f.path.endsWith(end));
  const agree = (/** @type {Carried[]} */ some) => some.every((f) => f.digest === some[0].digest);
  if (agree(found)) return found.at(0);
  for (const line of String(new Error().stack).split("\n")) {
    const named = found.filter((f) => line.includes(`(${f.by}:`));
    if (named.length > 0 && agree(named)) return named[0];
  }
  throw new Error(`${path} could be any of ${found.map((f) => f.path).join(", ")}: use that whole path`);
}

// WASI's numbers.
const [EBADF, EROFS, REGULAR, MAY_WRITE] = [8, 69, 4n, 1 << 6];

/** @param {Carried[]} files */
function serveFs(files) {
  /** @type {Map<number, {file: Carried, at: number, bytes?: Uint8Array}>} */
  const open = new Map();
  let lastFd = 2 ** 31; // those of the host are smaller

  /** @param {Carried} file @param {BigInt64Array} record */
  function stat(file, record) {
    record.set([0n, BigInt(2 ** 31 + files.indexOf(file)), REGULAR, 1n, BigInt(file.size)]);
    return 0;
  }

  /** @param {string} name @param {Carried} file @param {BigInt64Array} record @param {number[]} numbers */
  function byPath(name, file, record, [how, rights]) {
    if (name === "stat") return stat(file, record);
    if (name !== "open" || how || rights & MAY_WRITE) return -EROFS;
    open.set(++lastFd, { file, at: 0 });
    return lastFd;
  }

  /**
   * Answers like the runtime's host.file, or returns undefined for another file.
   * @param {string} name @param {string} path @param {BigInt64Array} to @param {number[]} numbers
   */
  shared.carriedFile = (name, path, to, numbers) => {
    const file = find(files, path);
    if (file) return byPath(name, file, to, numbers);
    const [fd, position] = numbers;
    const opened = open.get(fd);
    if (!opened) return undefined;
    if (name === "fstat") return stat(opened.file, to);
    if (name === "close") return Number(!open.delete(fd));
    if (name !== "read") return -EBADF;
    opened.bytes ??= view(section(`file.${opened.file.digest}`));
    const from = position < 0 ? opened.at : position;
    const part = opened.bytes.subarray(from, from + to.byteLength);
    view(to).set(part);
    if (position < 0) opened.at += part.length;
    return part.length;
  };
}

/** Packages for browsers fetch the file beside them, or a data: URL. @param {Carried[]} files */
function serveFetch(files) {
  const real = fetch;
  /** @param {ArrayBuffer} body @param {string} type */
  const answer = async (body, type) => new Response(body, { headers: { "content-type": type } });
  /** @type {typeof fetch} */
  const served = (input, init) => {
    const url = String(input);
    const data = url.startsWith("data:") && /^data:([^;,]+);base64,/.exec(url);
    if (data) return answer(decode("base64", url.slice(data[0].length)).buffer, data[1]);
    const file = url.endsWith(".wasm") && !/^https?:/i.test(url) && find(files, decodeURIComponent(url.replace("file://", "")));
    return file ? answer(section(`file.${file.digest}`), "application/wasm") : real(input, init);
  };
  shared.install({ fetch: served });
}

module.exports = { serveFs, serveFetch };
