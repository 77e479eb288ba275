// Like packages.mjs, for modules that take long to compile.
import { createHash } from "node:crypto";
import { readFile } from "node:fs/promises";
import { createRequire } from "node:module";
import { initWasm, Resvg } from "@resvg/resvg-wasm";
import photon from "@silvia-odwyer/photon-node";
import { get_encoding } from "tiktoken";

const require = createRequire(import.meta.url);
await initWasm(readFile(require.resolve("@resvg/resvg-wasm/index_bg.wasm")));
const tokens = get_encoding("cl100k_base");

export default () => {
  const png = new Resvg('<svg xmlns="http://www.w3.org/2000/svg" width="99" height="99"><circle r="60" fill="red"/></svg>').render().asPng();
  const jpeg = photon.resize(photon.PhotonImage.new_from_byteslice(png), 50, 50, 2).get_bytes_jpeg(80);
  return `${createHash("sha256").update(jpeg).digest("hex")} ${tokens.encode("grüner 茶")}`;
};
