// The frequent calls of Buffer, which the runtime makes itself. The expected values are Node's.
import assert from "node:assert";

const hex = (digits) => Buffer.from(digits, "hex");

function written(size, ...args) {
  const buffer = Buffer.alloc(size + 2).subarray(1, size + 1);
  return `${buffer.write(...args)} ${Buffer.from(buffer.buffer, buffer.byteOffset - 1, size + 2).toString("hex")}`;
}

export default function () {
  const checks = [
    [Buffer.from("aü茶𝄞\0").toString("hex"), "61c3bce88cb6f09d849e00"],
    [Buffer.from("\ud800퟿\udc00").toString("hex"), "efbfbded9fbfefbfbd"],
    [Buffer.from("ü".repeat(600) + "a".repeat(600)).length, 1800],
    [Buffer.byteLength("aü茶𝄞\ud800"), 13],
    [written(4, "a𝄞"), "1 006100000000"],
    [written(4, "üü", 1, "utf8"), "2 0000c3bc0000"],
    [written(4, "abc", 1, 1), "1 000061000000"],
    [written(2, "ff", "hex"), "1 00ff0000"],
    [written(1, "a", 1), "0 000000"],
    [hex("efbbbf61c3bc").toString(), "\ufeffaü"],
    [hex("61ff62eda080c0af").toString(), "a\ufffdb\ufffd\ufffd\ufffd\ufffd\ufffd"],
    [hex("61c3bc62").toString("utf8", 1, 2), "\ufffd"],
    [hex("616263").subarray(1).toString("utf-8", 1), "c"],
    [hex("616263").toString("utf8", -1, 9), "abc"],
    [hex("616263").toString("hex", 2, 1), ""],
    [hex("0aFfzz01").toString("hex"), "0aff"],
    [hex("abc").length, 1],
    [hex("010203").slice(1).slice(0, 1).readUInt8(), 2],
    [hex("010203").subarray(-1).readUInt8(), 3],
    [Buffer.isBuffer(Buffer.allocUnsafe(1)), true],
  ];
  checks.forEach(([got, want], i) => assert.strictEqual(got, want, `check ${i}: ${got}`));

  const bytes = Uint8Array.of(1);
  const [copy, shared] = [Buffer.from(bytes), Buffer.from(bytes.buffer).slice()];
  bytes[0] = 2;
  assert.deepStrictEqual([copy[0], shared[0]], [1, 2]);
  assert.throws(() => Buffer.allocUnsafe(-1), RangeError);
  assert.throws(() => copy.write("a", 2), RangeError);
  return `${checks.length} checks`;
}
