// node in-node.mjs HANDLER PAYLOAD prints a handler's result.
const [file, text] = process.argv.slice(2);
const { default: handler } = await import(`./${file}`);
process.stdout.write(await handler({ text }), () => process.exit());
