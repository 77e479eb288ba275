// fs.ReadStream and fs.WriteStream. They are functions, because graceful-fs calls them on its own objects.
const { Buffer } = require("node:buffer");
const { Readable, Writable } = require("node:stream");
const { sync } = require("./sync.cjs");

/**
 * @typedef {import("./host.cjs").Path} Path
 * @typedef {{flags?: string, mode?: number, fd?: number | {fd: number, close(): unknown} | null, start?: number, end?: number,
 *   autoClose?: boolean, encoding?: BufferEncoding}} Options
 * @typedef {(error?: Error | null) => void} Done
 * @typedef {{fd: number, path?: Path, flags: string, mode?: number, pos?: number, pending: boolean,
 *   handle?: {close(): unknown}}} State
 * @typedef {Readable & State & {end: number, bytesRead: number}} Reader
 * @typedef {Writable & State & {bytesWritten: number}} Writer
 */

/** @param {() => void} work @param {Done} done */
function attempt(work, done) {
  try {
    work();
  } catch (e) {
    return done(/** @type {Error} */ (e));
  }
  done();
}

const common = {
  /** @this {Reader | Writer} @param {Done} done */
  _construct(done) {
    attempt(() => {
      if (!this.pending) return;
      this.fd = sync.open(/** @type {Path} */ (this.path), this.flags, this.mode);
      this.pending = false;
      this.emit("open", this.fd);
      this.emit("ready");
    }, done);
  },
  /** @this {Reader | Writer} @param {Error | null} error @param {Done} done */
  _destroy(error, done) {
    if (this.pending) return done(error);
    attempt(() => (this.handle ? this.handle.close() : sync.close(this.fd)), (e) => done(error ?? e));
  },
  /** @this {Reader | Writer} @param {() => void} [done] */
  close(done) {
    if (done && this.closed) queueMicrotask(done);
    else if (done) this.once("close", done);
    if ("bytesRead" in this || this.writableFinished) this.destroy();
    else this.once("finish", () => this.destroy()).end();
  },
};

/** @param {Function} Base @param {string} flags @param {object} methods @returns {Function} */
function streamClass(Base, flags, methods) {
  /** @this {object} @param {Path} path @param {Options | BufferEncoding} [given] @returns {object} */
  function make(path, given) {
    const stream = this instanceof Base ? this : Object.create(make.prototype);
    const o = typeof given === "string" ? { encoding: given } : (given ?? {});
    const handle = typeof o.fd === "object" ? o.fd : null;
    Object.assign(stream, { path, handle, fd: handle?.fd ?? o.fd ?? null, pending: o.fd == null });
    Object.assign(stream, { flags: o.flags ?? flags, mode: o.mode, start: o.start, pos: o.start });
    if (Base === Readable) stream.end = o.end ?? Infinity;
    Base.call(stream, { highWaterMark: 65536, defaultEncoding: o.encoding, autoDestroy: o.autoClose !== false, ...o });
    return stream;
  }
  Object.assign(Object.setPrototypeOf(make.prototype, Base.prototype), common, methods);
  return make;
}

exports.ReadStream = streamClass(Readable, "r", {
  bytesRead: 0,
  /** @this {Reader} @param {number} size */
  _read(size) {
    const b = Buffer.alloc(Math.max(0, Math.min(size, this.end + 1 - (this.pos ?? this.bytesRead))));
    let n = 0;
    attempt(() => (n = sync.read(this.fd, b, { position: this.pos })), (error) => {
      this.bytesRead += n;
      if (this.pos !== undefined) this.pos += n;
      queueMicrotask(() => (error ? this.destroy(error) : this.push(n > 0 ? b.subarray(0, n) : null)));
    });
  },
});

exports.WriteStream = streamClass(Writable, "w", {
  bytesWritten: 0,
  /** @this {Writer} @param {Buffer} b @param {string} _ @param {Done} done */
  _write(b, _, done) {
    attempt(() => {
      this.bytesWritten += sync.write(this.fd, b, { position: this.pos });
      if (this.pos !== undefined) this.pos += b.length;
    }, done);
  },
});
