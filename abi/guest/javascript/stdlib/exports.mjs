// Writes src/data/exports.json: the functions and constants of Node's modules. Run it on Linux, with the version of Node
// that handlers stand in for. The result is committed, so that build.mjs gives the same files with any Node.
import { writeFileSync } from "node:fs";
import { builtinModules, createRequire } from "node:module";

if (!process.version.startsWith("v20.")) throw new Error(`this needs Node 20, not ${process.version}`);

const require = createRequire(import.meta.url);
const modules = builtinModules.filter((name) => !name.startsWith("_") && !name.includes(":") && name !== "sys");
const lines = modules.map((name) => {
  const all = name === "process" ? [] : Object.entries(require(name)).filter(([key]) => !key.startsWith("_"));
  const functions = all.filter(([, value]) => typeof value === "function").map(([key]) => key);
  const constants = all.filter(([key, value]) => key === "constants" || ["number", "boolean"].includes(typeof value));
  return `${JSON.stringify(name)}: ${JSON.stringify({ functions, constants: Object.fromEntries(constants) })}`;
});
writeFileSync(new URL("src/data/exports.json", import.meta.url), `{\n${lines.join(",\n")}\n}\n`);
