import winston from "winston";

const log = winston.createLogger({ transports: [new winston.transports.Console()] });

export default async function (message) {
  log.info("order", { name: message.text });
}
