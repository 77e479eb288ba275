// These checks also run in Node, which shows that they expect the right values.
import { deepStrictEqual as equal, rejects, throws } from "node:assert";
import fs from "node:fs";
import fsp from "node:fs/promises";
import { tmpdir } from "node:os";
import { pipeline } from "node:stream/promises";
import { promisify } from "node:util";

export async function files() {
  const dir = await fsp.mkdtemp(`${tmpdir()}/files`);
  const [a, b] = [`${dir}/ä`, `${dir}/x/y/b`];
  const text = (file) => fs.readFileSync(file, "utf8");
  equal(fs.mkdirSync(`${dir}/x/y`, { recursive: true }), `${dir}/x`);
  fs.writeFileSync(a, "6869", "hex");
  await fsp.appendFile(a, " thére");
  equal(await promisify(fs.readFile)(a, "utf8"), "hi thére");
  await pipeline(fs.createReadStream(a, { start: 1, end: 4, highWaterMark: 3 }), fs.createWriteStream(b));
  equal(text(b), "i th");
  equal(fs.readdirSync(dir, { recursive: true }).sort(), ["x", "x/y", "x/y/b", "ä"]);
  equal(fs.readdirSync(dir, { withFileTypes: true }).map((e) => e.isFile()), [false, true]);
  for await (const e of await fsp.opendir(`${dir}/x`)) equal(e.name, "y");

  const file = await fsp.open(a, "r+");
  equal((await file.write("HO", 1)).bytesWritten, 2);
  await file.truncate(4);
  const { bytesRead, buffer } = await file.read(Buffer.alloc(6, "."), 1, 5, 1);
  equal([bytesRead, String(buffer), (await file.stat()).size], [3, ".HOt..", 4]);
  await fsp.writeFile(b, file.createReadStream());
  await file.close();
  equal(text(b), "hHOt");

  fs.utimesSync(b, 5, new Date(1700000000500));
  fs.renameSync(b, a);
  equal([fs.statSync(a).mtime.getTime(), fs.existsSync(b)], [1700000000500, false]);
  fs.copyFileSync(a, b);
  fs.cpSync(`${dir}/x`, `${dir}/z`, { recursive: true });
  equal(text(`${dir}/z/y/b`), "hHOt");
  for (let i = 0; i < 50; i++) fs.writeFileSync(`${dir}/z/${"n".repeat(200)}${i}`, "");
  equal(new Set(fs.readdirSync(`${dir}/z`)).size, 51);

  const none = `${dir}/none`;
  await rejects(fsp.readFile(none), { errno: -2, message: `ENOENT: no such file or directory, open '${none}'` });
  await rejects(fsp.readFile("/.aws/none"), { code: "ENOENT" });
  equal(await new Promise((done) => fs.createReadStream(none).on("error", (e) => done(e.code))), "ENOENT");
  equal(fs.statSync(none, { throwIfNoEntry: false }), undefined);
  throws(() => fs.readFileSync(dir), { code: "EISDIR" });
  throws(() => fs.mkdirSync(a, { recursive: true }), { code: "EEXIST" });
  throws(() => fs.readdirSync(a), { code: "ENOTDIR" });
  throws(() => fs.rmdirSync(dir), { code: "ENOTEMPTY" });
  throws(() => fs.writeFileSync(a, {}), { code: "ERR_INVALID_ARG_TYPE" });
  await fsp.rm(dir, { recursive: true });
  return String(fs.existsSync(dir));
}
