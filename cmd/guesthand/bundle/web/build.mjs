// Bundles each file of src for ../lib, with its npm packages but without the other files.
import { builtinModules, createRequire } from "node:module";
import { appendFileSync, existsSync, mkdirSync, readFileSync, readdirSync, writeFileSync } from "node:fs";
import { dirname } from "node:path";
import { build, transformSync } from "esbuild";

const lib = "../lib";
const sources = (dir) =>
  readdirSync(`src/${dir}`, { recursive: true })
    .filter((file) => /\.c?js$/.test(file))
    .map((file) => `src/${dir}/${file}`);

// A bare name such as "events" is one of Node's modules, also in packages. "events/" is the npm package.
const node = {
  name: "node",
  setup(build) {
    build.onResolve({ filter: /^[a-z_]+(\/[a-z]+)?$/ }, ({ path }) =>
      builtinModules.includes(path) ? { path: `node:${path}`, external: true } : undefined,
    );
    // Streams would get a nextTick that uses timers. It is slow, and does not run at the top level of a script.
    build.onResolve({ filter: /\/shims\/process$/ }, () => ({ path: "node:process", external: true }));
    // It copies all built-in objects, also one that the runtime lacks and that it does not use.
    build.onLoad({ filter: /node-inspect-extracted/ }, ({ path }) => ({
      contents: readFileSync(path, "utf8").replace('"Atomics",', ""),
    }));
  },
};

const modules = builtinModules.filter((name) => !name.startsWith("_") && !name.includes(":") && name !== "sys");

const { metafile } = await build({
  entryPoints: ["src/absent.js", ...sources("globals"), ...sources("node")],
  outdir: lib,
  outbase: "src",
  bundle: true,
  format: "cjs",
  platform: "browser",
  target: "es2023",
  external: ["node:*", "guesthand:*"],
  alias: { qs: "./src/qs.js" },
  plugins: [node],
  define: { global: "globalThis", "process.env.BUILTIN_MODULES": JSON.stringify(JSON.stringify(modules)) },
  minifySyntax: true,
  minifyWhitespace: true,
  legalComments: "none",
  charset: "utf8",
  metafile: true,
  logLevel: "warning",
});

// Every module carries these files. Short names make them smaller.
for (const file of ["globals/subtle", "globals/collator", "globals/intl"].map((name) => `${lib}/${name}.js`).filter(existsSync)) {
  writeFileSync(file, transformSync(readFileSync(file, "utf8"), { minify: true, format: "cjs", charset: "utf8" }).code);
}

// Many packages import modules without need. So those that src lacks exist too, with Node's constants, and with
// functions that throw an error. The modules in partial get such functions beside their own. The others do not,
// because packages look which functions they have.
const partial = [
  "async_hooks", "crypto", "module", "os", "perf_hooks", "readline", "tty", "vm", "worker_threads", "zlib",
];
const require = createRequire(import.meta.url);
for (const name of modules) {
  const file = `${lib}/node/${name}.js`;
  if (existsSync(file) && !partial.includes(name)) continue;
  const all = Object.entries(require(name)).filter(([key]) => !key.startsWith("_"));
  const functions = all.filter(([, value]) => typeof value === "function").map(([key]) => key);
  const constants = all.filter(([key, value]) => key === "constants" || ["number", "boolean"].includes(typeof value));
  const absent = `require("guesthand:absent")(${JSON.stringify(name)}, ${JSON.stringify(functions)})`;
  mkdirSync(dirname(file), { recursive: true });
  appendFileSync(file, `module.exports = Object.assign(${absent}, ${JSON.stringify(Object.fromEntries(constants))}, module.exports);\n`);
}

// The licences of all packages that are part of the result.
const packages = new Set();
for (const input of Object.keys(metafile.inputs)) {
  const found = input.match(/^(?:\(disabled\):)?(.*node_modules\/(?:@[^/]+\/)?[^/]+)\//);
  if (found) packages.add(found[1]);
}
const texts = [...packages].sort().map((dir) => {
  const { name, version, license } = JSON.parse(readFileSync(`${dir}/package.json`, "utf8"));
  const file = readdirSync(dir).find((file) => /^licen[cs]e/i.test(file));
  return `${name} ${version} (${license})\n\n${file ? readFileSync(`${dir}/${file}`, "utf8").trim() : "The package has no licence file."}\n`;
});
texts.push("The data of Intl comes from Unicode's CLDR, under Unicode's licence (see make-plural above), and from the\n" +
  "IANA time zone database, which is in the public domain.\n");
writeFileSync(`${lib}/LICENSES`, texts.join(`\n${"-".repeat(80)}\n\n`));
