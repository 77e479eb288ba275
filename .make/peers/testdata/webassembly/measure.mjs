// node measure.mjs HANDLER COUNT WORKERS prints the CPU time of a call in a warm process, in microseconds.
const [file, count, workers] = process.argv.slice(2);
const { default: handler } = await import(`./${file}`);

function round(left) {
  async function work() {
    while (left-- > 0) await handler();
  }
  return Promise.all(Array.from({ length: Number(workers) }, work));
}

await round(3 * count);
const before = process.cpuUsage();
await round(count);
const { user, system } = process.cpuUsage(before);
process.stdout.write(String((user + system) / count), () => process.exit());
