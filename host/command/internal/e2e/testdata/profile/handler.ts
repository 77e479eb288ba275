// Spends its time in known shares.
import { inspect } from "node:util";

function work(rounds: number) {
  for (let i = 0; i < rounds; i++) inspect({ i, list: [1, 2, 3] });
}

function heavy() {
  work(400);
}

const light = () => {
  work(100);
};

function prepare() {
  work(100);
}

prepare();

export default async function () {
  heavy();
  await Promise.resolve();
  light();
}
