// The npm package readable-stream. It lacks the conversions from and to the web's streams.
const Stream = require("readable-stream/lib/stream.js");
const { Readable, Writable, Duplex } = Stream;

Readable.fromWeb = (web, options) => Readable.from(web, { objectMode: false, ...options });

Readable.toWeb = (stream) => {
  const chunks = stream[Symbol.asyncIterator]();
  return new ReadableStream({
    async pull(controller) {
      const { done, value } = await chunks.next();
      if (done) controller.close();
      else controller.enqueue(value instanceof Uint8Array && !stream.readableObjectMode ? new Uint8Array(value) : value);
    },
    cancel: () => void stream.destroy(),
  });
};

Writable.fromWeb = (web, options) => {
  const writer = web.getWriter();
  const report = (promise, done) => void promise.then(() => done(), done);
  return new Writable({
    ...options,
    write: (chunk, encoding, done) => report(writer.write(chunk), done),
    final: (done) => report(writer.close(), done),
    destroy: (error, done) => report(writer.abort(error), (other) => done(error ?? other)),
  });
};

Writable.toWeb = (stream) => {
  const called = (method, ...args) =>
    new Promise((resolve, reject) => stream[method](...args, (error) => (error ? reject(error) : resolve())));
  return new WritableStream({
    start: (controller) => void stream.on("error", (error) => controller.error(error)),
    write: (chunk) => called("write", chunk),
    close: () => called("end"),
    abort: (reason) => void stream.destroy(reason),
  });
};

Duplex.fromWeb = ({ readable, writable }, options) =>
  Duplex.from({ readable: Readable.fromWeb(readable, options), writable: Writable.fromWeb(writable, options) });
Duplex.toWeb = (stream) => ({ readable: Readable.toWeb(stream), writable: Writable.toWeb(stream) });

module.exports = Stream;
