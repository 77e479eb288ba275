// node plain.mjs FILE PAYLOAD RESULT calls a handler until it is stopped.
const [file, text, want] = process.argv.slice(2);
const { default: handle } = await import(`./${file}`);
for (;;) {
  const got = await handle({ text });
  if (got !== want) throw new Error(`ERROR: the result is ${got}`);
}
