// Uses prepared packages. The first line of the result names those that had work left. The others are as in Node.
import fonts from "@pdf-lib/standard-fonts/lib/index.js";
import Ajv from "ajv";
import { entityKind, is } from "drizzle-orm/entity";
import Handlebars from "handlebars";
import moment from "moment-timezone";
import Mustache from "mustache";
import DataStream from "nodemailer/lib/smtp-connection/data-stream";
import OldDataStream from "nodemailer6/lib/smtp-connection/data-stream.js";
import nunjucks from "nunjucks";
import { format } from "node:util";
import { z } from "zod";

const page = Handlebars.compile("{{> row}} {{shout name}}");
const raw = Handlebars.compile("{{> row}}", { noEscape: true });
const broken = Handlebars.compile("{{#if}}");
Handlebars.registerPartial({ row: "<p>{{name}}{{#each more}}{{> row}}{{/each}}</p>" });
const env = new nunjucks.Environment([]);
const letter = nunjucks.compile("Dear {{ name }}", env, "letter");
const late = nunjucks.compile("{{ name | later }}", env);
const ajv = new Ajv();
const Order = z.object({ id: z.number(), note: z.string().default("none") });
/** @type {(kind: string, Base?: any) => any} */
const entity = (kind, Base = Object) => Object.assign(class extends Base {}, { [entityKind]: kind });
const column = new (entity("Text", entity("Column")))();
const data = { name: "<Ada>", more: [{ name: "&" }] };

/** @type {[string, any, string, () => unknown][]} a name, the method that only a first use calls, and a use */
const uses = [
  ["handlebars", Handlebars, "parse", () => [raw(data), page(data)]],
  ["nunjucks", globalThis, "Function", () => [letter.render(data), nunjucks.renderString("Hi {{ name }}", data)]],
  ["mustache", Mustache.Scanner.prototype, "scan", () => Mustache.render("{{#more}}\n{{name}}{{/more}}", data)],
  ["ajv", globalThis, "Function", () => [ajv.validateSchema({ type: "number" }), ajv.validateSchema({ type: 1 })]],
  ["zod", globalThis, "Function", () => Order.parse({ id: 1 })],
  ["moment-timezone", moment.tz.Zone.prototype, "_set", () => moment.tz(0, "America/New_York").format()],
  ["pdf-lib", JSON, "parse", () => fonts.Font.load("Helvetica").getWidthOfGlyph("A")],
  ["locales", JSON, "parse", () => (1234.5).toLocaleString("de-DE")],
  ["zones", globalThis, "parseInt", () => new Date(0).toLocaleDateString("en", { timeZone: "America/New_York" })],
  ["util", Reflect, "ownKeys", () => format("%s", "a")],
];

/** Sends mails with a fault near the border of two blocks. @param {any} Stream */
async function escaped(Stream) {
  const mails = ["\r\n.", "\n", "\r", "\r.", "\r\n"].flatMap((fault) =>
    [0, 99, 4093, 4094, 4095, 4096, 4097].map((at) => "x".repeat(at) + fault + "x".repeat(5000)));
  const sent = await Promise.all(mails.map((mail) => new Stream().end(mail).toArray()));
  return sent.map((parts) => parts.join("").replace(/x+/g, (/** @type {string} */ run) => run.length));
}

export default async function () {
  const unprepared = new Set();
  Handlebars.registerHelper("shout", (/** @type {string} */ text) => text.toUpperCase());
  const results = uses.map(([name, object, method, use]) => {
    const real = object[method];
    object[method] = function (/** @type {unknown[]} */ ...args) {
      unprepared.add(name);
      return real.apply(this, args);
    };
    const result = use();
    object[method] = real;
    return result;
  });

  // What a message changes counts, and a mistake shows where it does in Node.
  Handlebars.registerPartial("row", "another");
  env.addFilter("later", (/** @type {string} */ text, /** @type {Function} */ done) => done(null, text + "!"), true);
  results.push(
    page(data),
    await (async () => broken(data))().catch((e) => e.message),
    await new Promise((resolve) => late.render(data, (/** @type {unknown[]} */ ...args) => resolve(args))),
    Array.from({ length: 60 }, (_, id) => Order.safeParse({ id: id % 2 ? id : "" })),
    ["Text", "Column", "Table"].map((kind) => [is(column, entity(kind)), is({}, entity(kind))]),
    await escaped(DataStream),
    await escaped(OldDataStream),
  );
  return [[...unprepared], ...results].map((result) => JSON.stringify(result)).join("\n");
}
