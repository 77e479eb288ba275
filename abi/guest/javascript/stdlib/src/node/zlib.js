// Node's zlib. Packages call its constructors without new, and use some of its private parts.
const { Transform, finished } = require("node:stream");
const { Buffer, kMaxLength } = require("node:buffer");
const { computeNumber, coded, view, join, nothing } = require("../compute.cjs");
const { Deflater, Inflater, NO_FLUSH, FINISH } = require("../flate.cjs");

const numbered = (first, names) => Object.fromEntries(names.split(" ").map((name, i) => [name, first + i]));
const codes = numbered(-6, "Z_VERSION_ERROR Z_BUF_ERROR Z_MEM_ERROR Z_DATA_ERROR Z_STREAM_ERROR Z_ERRNO Z_OK " +
  "Z_STREAM_END Z_NEED_DICT");
const constants = {
  ...codes,
  ...numbered(0, "Z_NO_FLUSH Z_PARTIAL_FLUSH Z_SYNC_FLUSH Z_FULL_FLUSH Z_FINISH Z_BLOCK"),
  ...numbered(0, "Z_DEFAULT_STRATEGY Z_FILTERED Z_HUFFMAN_ONLY Z_RLE Z_FIXED"),
  ...numbered(1, "DEFLATE INFLATE GZIP GUNZIP DEFLATERAW INFLATERAW UNZIP"),
  Z_DEFAULT_COMPRESSION: -1, Z_NO_COMPRESSION: 0, Z_BEST_SPEED: 1, Z_BEST_COMPRESSION: 9,
  Z_MIN_WINDOWBITS: 8, Z_MAX_WINDOWBITS: 15, Z_DEFAULT_WINDOWBITS: 15,
  Z_MIN_CHUNK: 64, Z_MAX_CHUNK: Infinity, Z_DEFAULT_CHUNK: 16384,
  Z_MIN_MEMLEVEL: 1, Z_MAX_MEMLEVEL: 9, Z_DEFAULT_MEMLEVEL: 8,
  Z_MIN_LEVEL: -1, Z_MAX_LEVEL: 9, Z_DEFAULT_LEVEL: -1,
};
for (const [name, number] of Object.entries(codes)) codes[number] = name;

const bytes = (data) => view(typeof data === "string" ? Buffer.from(data) : data, "buffer");

function ranged(name, value, least, most) {
  if (value === undefined || Number.isNaN(value)) return undefined;
  if (typeof value === "number" && value >= least && value <= most) return Math.trunc(value);
  throw coded("ERR_OUT_OF_RANGE", `The value of "options.${name}" must be from ${least} to ${most}`, RangeError);
}

// memLevel and strategy only tune zlib's compressor, so they have no effect.
function coderFor(Coder, format, options) {
  return new Coder(format, {
    level: ranged("level", options?.level, -1, 9),
    windowBits: ranged("windowBits", options?.windowBits || undefined, 8, 15),
    dictionary: options?.dictionary && view(options.dictionary, "options.dictionary"),
  });
}

function* convert(coder, ...args) {
  try {
    yield* coder.convert(...args);
  } catch (e) {
    coder.close();
    const known = { "unexpected end of file": "Z_BUF_ERROR", "zlib: invalid dictionary": "Z_NEED_DICT" };
    const code = known[e.message] ?? (/memory/.test(e.message) ? "Z_MEM_ERROR" : "Z_DATA_ERROR");
    throw Object.assign(e, { code, errno: codes[code] });
  }
}

function collect(coder, data, flush, last, most = kMaxLength) {
  let all = new Uint8Array(0);
  for (all of convert(coder, data, flush, last, most + 1)) {
    if (all.length <= most) continue; // then it is the only piece
    throw coded("ERR_BUFFER_TOO_LARGE", `Cannot create a Buffer larger than ${most} bytes`, RangeError);
  }
  return Buffer.from(all.buffer);
}

const state = Symbol("zlib");
const flushKind = Symbol("flush");

function Zlib(Coder, format, options) {
  Transform.call(this, { ...options, flush: undefined, encoding: null, objectMode: false, writableObjectMode: false });
  const fresh = () => coderFor(Coder, format, options);
  const own = (this[state] = { fresh, coder: fresh(), flush: options?.flush ?? NO_FLUSH, resume: null });
  this._finishFlushFlag = options?.finishFlush ?? FINISH;
  this._chunkSize = options?.chunkSize ?? constants.Z_DEFAULT_CHUNK;
  this._outBuffer = Buffer.allocUnsafe(this._chunkSize);
  this._outOffset = 0;
  let ready = nothing;
  this._handle = {
    close: () => own.coder.close(),
    // pngjs calls it until room is left. It returns how much input and how much room are left.
    writeSync(flush, input, from, size, output, at, room) {
      if (size) ready = join([ready, collect(own.coder, input.subarray(from, from + size), flush, false)]);
      const part = ready.subarray(0, room);
      output.set(part, at);
      ready = ready.subarray(part.length);
      return [0, room - part.length];
    },
  };
}
Object.setPrototypeOf(Zlib.prototype, Transform.prototype);

// Pauses while the reader has enough, since a small chunk can hold a thousand times its size.
function pump(stream, pieces, done) {
  while (!stream.destroyed) {
    let next;
    try {
      next = pieces.next();
    } catch (e) {
      return done(e);
    }
    if (next.done) break;
    if (!stream.push(Buffer.from(next.value.buffer)) && stream[state].coder instanceof Inflater) {
      stream[state].resume = () => pump(stream, pieces, done);
      return;
    }
  }
  done();
}

Object.assign(Zlib.prototype, {
  _transform(chunk, encoding, done) {
    const pieces = convert(this[state].coder, view(chunk), chunk[flushKind] ?? this[state].flush);
    queueMicrotask(() => pump(this, pieces, done)); // callers add their listeners after they write
  },
  _flush(done) {
    pump(this, convert(this[state].coder, nothing, this._finishFlushFlag, true), done);
  },
  _read(size) {
    const { resume } = this[state];
    this[state].resume = null;
    resume?.();
    Transform.prototype._read.call(this, size);
  },
  _destroy(error, done) {
    this[state].coder.close();
    done(error);
  },
  _processChunk(chunk, flush) {
    return collect(this[state].coder, view(chunk), flush, false);
  },
  flush(kind, done) {
    if (typeof kind !== "number") [kind, done] = [constants.Z_FULL_FLUSH, done ?? kind];
    if (!this.writableEnded) this.write(Object.assign(Buffer.alloc(0), { [flushKind]: kind }), done);
    else if (done) finished(this, { readable: false }, done);
  },
  params(level, strategy, done) {
    ranged("level", level, -1, 9);
    this.flush(constants.Z_SYNC_FLUSH, () => {
      this[state].coder.level = level;
      done?.();
    });
  },
  reset() {
    this[state].coder.close();
    this[state].coder = this[state].fresh();
  },
  close(done) {
    if (done) finished(this, () => done());
    this.destroy();
  },
});
Object.defineProperty(Zlib.prototype, "bytesWritten", {
  get() {
    return this[state].coder.used;
  },
});

const crc32 = (data, value = 0) => computeNumber("crc32", [value], bytes(data));
module.exports = { ...constants, constants, codes, crc32 };

for (const [name, Coder, format] of [
  ["Gzip", Deflater, "gzip"], ["Deflate", Deflater, "zlib"], ["DeflateRaw", Deflater, "raw"],
  ["Gunzip", Inflater, "gzip"], ["Inflate", Inflater, "zlib"], ["InflateRaw", Inflater, "raw"],
  ["Unzip", Inflater, "auto"],
]) {
  const Stream = function (options) {
    if (!(this instanceof Stream)) return new Stream(options);
    Zlib.call(this, Coder, format, options);
  };
  Object.setPrototypeOf(Stream.prototype, Zlib.prototype);
  const whole = (data, options) => {
    const engine = options?.info ? new Stream(options) : undefined;
    const coder = engine?.[state].coder ?? coderFor(Coder, format, options);
    const most = Math.min(ranged("maxOutputLength", options?.maxOutputLength, 1, Infinity) ?? Infinity, kMaxLength);
    try {
      const buffer = collect(coder, bytes(data), options?.finishFlush ?? FINISH, true, most);
      return engine ? { buffer, engine } : buffer;
    } finally {
      coder.close();
    }
  };
  const verb = name[0].toLowerCase() + name.slice(1);
  module.exports[name] = Object.defineProperty(Stream, "name", { value: name });
  module.exports[`create${name}`] = (options) => new Stream(options);
  module.exports[`${verb}Sync`] = whole;
  module.exports[verb] = (data, options, done = options) => {
    queueMicrotask(() => {
      let result;
      try {
        result = whole(data, options);
      } catch (e) {
        return done(e);
      }
      done(null, result);
    });
  };
}
