// A broken escape stays as it is, and bytes that are not UTF-8 become U+FFFD.
function unescape(text) {
  try {
    return decodeURIComponent(text);
  } catch (e) {
    const bytes = (escapes) => Uint8Array.from(escapes.slice(1).split("%"), (digits) => parseInt(digits, 16));
    return text.replace(/(%[\da-f]{2})+/gi, (escapes) => new TextDecoder().decode(bytes(escapes)));
  }
}

function decode(text, separator, equals, options) {
  const values = Object.create(null);
  if (typeof text !== "string") return values;
  const read = (part) => (options?.decodeURIComponent ?? unescape)(part.replaceAll("+", "%20"));
  const most = options?.maxKeys ?? 1000;
  equals ||= "=";
  for (const pair of text.split(separator || "&").slice(0, most > 0 ? most : undefined)) {
    if (!pair) continue;
    const [first, ...rest] = pair.split(equals);
    const [name, value] = [read(first), read(rest.join(equals))];
    if (Array.isArray(values[name])) values[name].push(value);
    else values[name] = name in values ? [values[name], value] : value;
  }
  return values;
}

function encode(values, separator, equals, options) {
  if (typeof values !== "object" || values === null) return "";
  const write = options?.encodeURIComponent ?? encodeURIComponent;
  const text = (v) => (["string", "bigint", "boolean"].includes(typeof v) || Number.isFinite(v) ? String(v) : "");
  return Object.entries(values)
    .flatMap(([name, list]) => [list].flat().map((value) => write(name) + (equals || "=") + write(text(value))))
    .join(separator || "&");
}

module.exports = { decode, encode, parse: decode, stringify: encode, escape: encodeURIComponent, unescape };
