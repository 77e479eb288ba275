// Bundles each file of src for lib, with its npm packages but without the other files.
import { appendFileSync, existsSync, mkdirSync, readFileSync, readdirSync, writeFileSync } from "node:fs";
import { dirname } from "node:path";
import { build, transformSync } from "esbuild";

const lib = "lib";
const exported = JSON.parse(readFileSync("src/data/exports.json", "utf8")); // from exports.mjs
const modules = Object.keys(exported);
const sources = (dir) =>
  readdirSync(`src/${dir}`, { recursive: true })
    .filter((file) => /\.c?js$/.test(file))
    .map((file) => `src/${dir}/${file}`);

// A bare name such as "events" is one of Node's modules, also in packages. "events/" is the npm package.
const node = {
  name: "node",
  setup(build) {
    build.onResolve({ filter: /^[a-z_]+(\/[a-z]+)?$/ }, ({ path }) =>
      modules.includes(path) ? { path: `node:${path}`, external: true } : undefined,
    );
    // All files share one copy, which is part of every module.
    build.onResolve({ filter: /\/absent\.js$/ }, ({ kind }) =>
      kind === "entry-point" ? undefined : { path: "guesthand:absent", external: true },
    );
    // Streams would get a nextTick that uses timers. It is slow, and does not run at the top level of a script.
    build.onResolve({ filter: /\/shims\/process$/ }, () => ({ path: "node:process", external: true }));
    // It copies all built-in objects, also one that the runtime lacks and that it does not use.
    build.onLoad({ filter: /node-inspect-extracted/ }, ({ path }) => ({
      contents: readFileSync(path, "utf8").replace('"Atomics",', ""),
    }));
  },
};

const { metafile } = await build({
  entryPoints: ["src/absent.js", "src/webassembly.cjs", ...sources("globals"), ...sources("node")],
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
for (const file of ["absent", "globals/subtle", "globals/collator", "globals/intl"].map((name) => `${lib}/${name}.js`).filter(existsSync)) {
  writeFileSync(file, transformSync(readFileSync(file, "utf8"), { minify: true, format: "cjs", charset: "utf8" }).code);
}

// Many packages import modules without need. So those that src lacks exist too, with Node's constants, and with
// functions that throw an error. The modules in partial get such functions beside their own, and those in nearly get
// them without the constants. The others are whole, or packages look which functions they have, as with process.
const partial = [
  "async_hooks", "crypto", "module", "os", "perf_hooks", "readline", "tty", "vm", "worker_threads", "zlib",
];
const nearly = [
  "assert", "buffer", "events", "fs", "fs/promises", "http", "path", "querystring", "readline/promises", "stream", "util",
];
for (const [name, { functions, constants }] of Object.entries(exported)) {
  const file = `${lib}/node/${name}.js`;
  const absent = `require("guesthand:absent").functions(${JSON.stringify(name)}, ${JSON.stringify(functions)})`;
  mkdirSync(dirname(file), { recursive: true });
  if (nearly.includes(name)) {
    appendFileSync(file, `for (const [name, f] of Object.entries(${absent})) if (!(name in module.exports)) module.exports[name] = f;\n`);
  } else if (partial.includes(name) || !existsSync(file)) {
    appendFileSync(file, `module.exports = Object.assign(${absent}, ${JSON.stringify(constants)}, module.exports);\n`);
  }
}

// The other functions and objects that src lacks get hidden values. Each is made by the file that makes its owner.
const differences = readFileSync("src/data/absent.json", "utf8");
const globalFiles = {
  Blob: "globals/blob", File: "globals/blob", FormData: "globals/blob", Intl: "globals/intl", MessagePort: "globals/rare",
  URL: "globals/url", URLSearchParams: "globals/url", WebAssembly: "webassembly",
};
for (const [path, { hidden }] of Object.entries(JSON.parse(differences)).filter(([, names]) => names.hidden)) {
  if (path.includes("FileHandle")) continue; // no module exports this class, so fs.cjs hides its names
  const [root, ...members] = path.split(".");
  const isGlobal = root === "globalThis";
  const file = isGlobal ? (globalFiles[members[0]] ?? "globals/lazy") : `node/${root}`;
  const owner = [isGlobal ? root : "module.exports", ...members].join(".");
  const prefix = `${path}.`.replace("globalThis.", "").replace(".prototype.", ".");
  appendFileSync(`${lib}/${file}.js`, `require("guesthand:absent").hide(${owner}, "${prefix}", "${hidden}");\n`);
}
writeFileSync(`${lib}/absent.json`, differences); // for the report of `guesthand build`

for (const file of readdirSync(lib, { recursive: true }).filter((file) => file.endsWith(".js"))) {
  writeFileSync(`${lib}/${file}`, `// Code generated by build.sh. DO NOT EDIT.\n${readFileSync(`${lib}/${file}`, "utf8")}`);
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
