// Imports packages that need machine code. The payload says which one to use.
import { promisify } from "node:util";
import sharp from "sharp";
import * as bcrypt from "bcrypt";
import { hash } from "@node-rs/argon2";
import Database from "better-sqlite3";
import grpc from "@grpc/grpc-js";
import { pack, unpack } from "msgpackr";

const compare = promisify(bcrypt.compare);
const uses = {
  msgpackr: () => unpack(pack("a fallback")),
  sharp: () => sharp("a.png"),
  bcrypt: () => compare("a", "b"),
  argon2: () => hash("a"),
  sqlite: () => new Database(":memory:"),
  grpc: () => new grpc.Client("127.0.0.1:1", grpc.credentials.createInsecure()).makeUnaryRequest("/a/b", Buffer.from, String, "", () => {}),
};
export default (message) => uses[message.text]();
