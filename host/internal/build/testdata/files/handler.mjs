// Makes the same files as handler.py, in the folder that the message names.
import fs from "node:fs";
import { pipeline } from "node:stream/promises";

export default async function (message) {
  const at = (name) => `${message.text}/${name}`;
  fs.writeFileSync(at("plain"), "");
  await fs.promises.writeFile(at("private"), "", { mode: 0o600 });
  fs.closeSync(fs.openSync(at("private"), "w", 0o666));
  const temporary = fs.mkdtempSync("/tmp/a");
  const source = `${temporary}/source`;
  fs.writeFileSync(source, "");
  fs.chmodSync(source, "751");
  fs.copyFileSync(source, at("changed"));
  const opened = await fs.promises.open(at("opened"), "w", 0o600);
  await opened.chmod(0o640);
  await opened.close();
  fs.mkdirSync(at("folder"), { recursive: true, mode: 0o700 });
  await pipeline(["text"], fs.createWriteStream(`${source}2`, { mode: 0o600 }));
  fs.renameSync(`${source}2`, at("moved"));
  fs.rmSync(temporary, { recursive: true });
  process.umask(0);
  fs.writeFileSync(at("shared"), "");
  process.umask(0o077);
  fs.writeFileSync(at("masked"), "");
  return fs.readdirSync(message.text).map((name) => `${name}=${(fs.statSync(at(name)).mode & 0o777).toString(8)}`).join(" ");
}
