import * as streams from "web-streams-polyfill";
import { install } from "../install.js";

const { ReadableStream, TransformStream, WritableStream, ByteLengthQueuingStrategy, CountQueuingStrategy } = streams;
const { ReadableStreamDefaultReader, WritableStreamDefaultWriter } = streams;
const { ReadableByteStreamController, ReadableStreamBYOBReader, ReadableStreamBYOBRequest } = streams;
const { ReadableStreamDefaultController, TransformStreamDefaultController, WritableStreamDefaultController } = streams;

// Returns the two ends of a stream that converts its chunks, and leaves out empty results.
function converting(convert, finish) {
  const pass = (chunk, controller) => void (chunk.length && controller.enqueue(chunk));
  const { readable, writable } = new TransformStream({
    transform: (chunk, controller) => pass(convert(chunk), controller),
    flush: (controller) => pass(finish(), controller),
  });
  return { readable, writable };
}

export class TextDecoderStream {
  constructor(label, options) {
    const decoder = new TextDecoder(label, options);
    Object.assign(this, decoder, converting((chunk) => decoder.decode(chunk, { stream: true }), () => decoder.decode()));
  }
}

export class TextEncoderStream {
  encoding = "utf-8";
  constructor() {
    const encoder = new TextEncoder();
    let half = ""; // of a surrogate pair
    const convert = (chunk) => {
      const text = half + chunk;
      half = text.charCodeAt(text.length - 1) >> 10 === 0x36 ? text.at(-1) : "";
      return encoder.encode(half ? text.slice(0, -1) : text);
    };
    Object.assign(this, converting(convert, () => encoder.encode(half)));
  }
}

export * from "web-streams-polyfill";

install({
  ReadableStream, TransformStream, WritableStream, TextDecoderStream, TextEncoderStream, ByteLengthQueuingStrategy,
  CountQueuingStrategy, ReadableStreamDefaultReader, WritableStreamDefaultWriter, ReadableByteStreamController,
  ReadableStreamBYOBReader, ReadableStreamBYOBRequest, ReadableStreamDefaultController, TransformStreamDefaultController,
  WritableStreamDefaultController,
});
