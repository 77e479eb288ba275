// Bundles each file of src for ../lib, with its npm packages but without the other files.
import { builtinModules, createRequire } from "node:module";
import { existsSync, mkdirSync, readFileSync, readdirSync, writeFileSync } from "node:fs";
import { dirname } from "node:path";
import { build } from "esbuild";
import moment from "moment-timezone";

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
  },
};

writeFileSync("src/zones.json", JSON.stringify(zones()));

// Returns the time zones from 1970 to 2037, in the form that src/zones.js reads.
function zones() {
  const { zones, links } = JSON.parse(readFileSync("node_modules/moment-timezone/data/packed/latest.json", "utf8"));
  const all = Object.fromEntries(links.map((link) => link.split("|")).map(([name, alias]) => [alias, `=${name}`]));
  for (const packed of zones) {
    const { name, abbrs, offsets, untils } = moment.tz.unpack(packed);
    const kinds = [];
    const indices = [];
    const changes = [];
    let last = 0;
    for (let i = 0; i < untils.length; i++) {
      if (untils[i] !== null && untils[i] <= 0) continue;
      const kind = `${abbrs[i]} ${Math.round(-offsets[i]).toString(36)}`;
      if (!kinds.includes(kind)) kinds.push(kind);
      indices.push(kinds.indexOf(kind).toString(36));
      const minutes = Math.round(untils[i] / 60000);
      if (untils[i] === Infinity || minutes > Date.UTC(2038, 0) / 60000) break;
      changes.push((minutes - last).toString(36));
      last = minutes;
    }
    all[name] = `${kinds.join(" ")}|${indices.join("")}|${changes.join(" ")}`;
  }
  return all;
}

const { metafile } = await build({
  entryPoints: ["src/absent.js", "src/signatures.js", ...sources("globals"), ...sources("node")],
  outdir: lib,
  outbase: "src",
  bundle: true,
  format: "cjs",
  platform: "browser",
  target: "es2023",
  external: ["node:*", "guesthand:*"],
  alias: { qs: "./src/qs.js" },
  plugins: [node],
  define: { global: "globalThis" },
  minifySyntax: true,
  minifyWhitespace: true,
  legalComments: "none",
  charset: "utf8",
  metafile: true,
  logLevel: "warning",
});

// Node's modules that need a computer around them. Their functions throw an error when they are called, because many
// packages import them without need.
const absent = [
  "child_process",
  "cluster",
  "dgram",
  "http2",
  "inspector",
  "module",
  "readline",
  "v8",
  "vm",
  "worker_threads",
];
const require = createRequire(import.meta.url);
for (const name of absent) {
  const functions = Object.entries(require(name))
    .filter(([, value]) => typeof value === "function")
    .map(([key]) => key);
  const file = `${lib}/node/${name}.js`;
  mkdirSync(dirname(file), { recursive: true });
  const promises = ["fs", "dns"].includes(name) ? `module.exports.promises = require("node:${name}/promises");\n` : "";
  writeFileSync(
    file,
    `module.exports = require("guesthand:absent")(${JSON.stringify(name)}, ${JSON.stringify(functions)});\n${promises}`,
  );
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
writeFileSync(`${lib}/LICENSES`, texts.join(`\n${"-".repeat(80)}\n\n`));
