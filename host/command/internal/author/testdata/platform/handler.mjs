// Does what its payload names. main.go and handler.py do the same.
import fs from "node:fs";
import { files } from "./files.mjs";

const top = `${process.env.REGION} ${process.env.KEY ?? ""}`;
process.env.KEY ??= "default";
const notes = `${fs.mkdtempSync("/tmp/start")}/notes`;
const log = fs.openSync(notes, "w");
fs.writeSync(log, "start");

const steps = {
  top: () => top,
  environment: () => Object.entries({ ...process.env }).map((pair) => pair.join("=")).sort().join(" "),
  leave() {
    fs.writeSync(log, " message");
    fs.writeFileSync("/tmp/left", "", { flag: "wx" });
    return fs.readFileSync(notes);
  },
  fill() {
    for (const b = new Uint8Array(1 << 20); ; ) fs.appendFileSync("/tmp/large", b);
  },
  outside: () => fs.writeFileSync("report.csv", ""),
  files,
};

export default (message) => steps[message.text]();
