import pino from "pino";

const log = pino();

export default async function (message) {
  log.info({ name: message.text }, "order");
}
