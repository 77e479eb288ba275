// Writes the data of Intl to src/data. It asks Node's own Intl, which has Unicode's CLDR, so the patterns are those
// that Node uses. Run `node intl.mjs` after build.sh has installed the packages, then build.sh again.
import { readFileSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";

// Every module carries this data. A language adds about 2 KiB.
const locales = (
  "en en-CA en-GB en-IE en-AU en-NZ en-IN de de-AT de-CH nl da nb sv fi fr fr-CA es es-MX it pt pt-PT pl cs tr id " +
  "ru uk ja ko zh"
).split(" ");

/** @template T @param {number} length @param {(i: number) => T} make */
const times = (length, make) => Array.from({ length }, (_, i) => make(i));
/** @param {string[]} keys @param {(key: string) => unknown} make */
const table = (keys, make) => Object.fromEntries(keys.map((key) => [key, make(key)]));
/** @param {{type: string, value: string}[]} parts @param {string} type */
const part = (parts, type) => parts.find((p) => p.type === type)?.value ?? "";
/** @param {string[]} list @param {string} item */
const indexIn = (list, item) => (list.includes(item) ? list.indexOf(item) : list.push(item) - 1);
/** @type {(locale: string, options: object) => Intl.DateTimeFormat} */
const dateFormat = (locale, options) => new Intl.DateTimeFormat(locale, { timeZone: "UTC", ...options });
/** @type {(locale: string, options: object, value: number) => Intl.NumberFormatPart[]} */
const numberParts = (locale, options, value) => new Intl.NumberFormat(locale, options).formatToParts(value);
const widths = ["long", "short", "narrow"];

// ---- Time zones, as src/zones.js reads them

/** @type {Map<string, {timeZone: string, time: number}>} Where and when each English name was last in use. */
const zoneNames = new Map();
const isOffset = (/** @type {string} */ name) => /\d/.test(name);

function zones() {
  const moment = createRequire(import.meta.url)("moment-timezone");
  const { zones, links } = JSON.parse(readFileSync("node_modules/moment-timezone/data/packed/latest.json", "utf8"));
  const names = [""];
  /** @type {Record<string, string>} */
  const all = {};
  const known = new Map();
  for (const timeZone of new Set([...zones.map((/** @type {string} */ z) => z.split("|")[0]),
    ...links.map((/** @type {string} */ l) => l.split("|")[1])])) {
    const { offsets, untils } = moment.tz.zone(timeZone);
    const [format, offset] = ["long", "longOffset"].map((timeZoneName) => dateFormat("en", { timeZone, timeZoneName }));
    /** @type {string[]} */
    const kinds = [];
    const changes = [];
    let indices = "";
    for (let i = 0; ; i++) {
      const time = Math.min(untils[i] - 86400000, Date.UTC(2038, 0));
      const name = part(format.formatToParts(time), "timeZoneName");
      const nodes = part(offset.formatToParts(time), "timeZoneName").slice(3) || "+00:00"; // its rules may be older
      const named = !isOffset(name) && nodes === moment.tz(time, timeZone).format("Z");
      if (named && !(Number(zoneNames.get(name)?.time) >= time)) zoneNames.set(name, { timeZone, time });
      indices += indexIn(kinds, `${named ? indexIn(names, name) : 0},${Math.round(-offsets[i] * 60)}`).toString(36);
      if (untils[i] > Date.UTC(2038, 0)) break;
      const seconds = Math.round((untils[i] - (untils[i - 2] ?? 0)) / 1000);
      changes.push(seconds % 86400 ? seconds.toString(36) : `D${(seconds / 86400).toString(36)}`);
    }
    const text = `${kinds.join(" ")}|${indices}|${changes.join(" ")}`;
    all[timeZone] = known.get(text) ?? text;
    if (!known.has(text)) known.set(text, `=${timeZone}`);
  }
  return { names, zones: all };
}
const zoneData = zones();

// The short names of zones, and the long names of those that have a short one. English has all long names.
function namesOfZones(/** @type {string} */ locale) {
  /** @type {(timeZone: string, timeZoneName: string, time: number) => string} */
  const name = (timeZone, timeZoneName, time) =>
    part(dateFormat(locale, { timeZone, timeZoneName }).formatToParts(time), "timeZoneName");
  /** @type {Record<string, Record<number, string>>} */
  const { long, short } = { long: {}, short: {} };
  for (const [english, { timeZone, time }] of zoneNames) {
    const [full, abbreviated] = ["long", "short"].map((width) => name(timeZone, width, time));
    const index = zoneData.names.indexOf(english);
    if (!isOffset(abbreviated)) short[index] = abbreviated;
    if (locale.startsWith("en") ? full !== english : short[index]) long[index] = full;
  }
  const samples = ["Pacific/Marquesas", "UTC", "Australia/Darwin"]; // -9:30, 0 and +9:30
  return { long, short, ...table(["shortOffset", "longOffset"], (style) => samples.map((z) => name(z, style, 0))) };
}

// ---- Dates, as src/dates.js reads them

const sample = Date.UTC(2009, 2, 5, 4, 7, 8);
/** @type {Record<string, number[]>} The times that show each name of a field. */
const named = {
  month: times(12, (i) => Date.UTC(2009, i, 5)),
  weekday: times(7, (i) => Date.UTC(2009, 2, 1 + i)),
  dayPeriod: [sample, sample + 12 * 3600000],
  era: [Date.UTC(-9, 0), sample],
};
const { letters, dateFields, timeFields } = JSON.parse(readFileSync("src/data/fields.json", "utf8"));

/** Returns every choice of options. The last field changes fastest. @param {Record<string, string[]>} fields */
const choices = (fields) =>
  Object.entries(fields).reduce(
    (all, [name, values]) => all.flatMap((o) => [undefined, ...values].map((value) => ({ ...o, [name]: value }))),
    [{}],
  );

function dates(/** @type {string} */ locale) {
  /** @type {string[]} */
  const names = [];
  function pattern(/** @type {object} */ options) {
    const format = dateFormat(locale, options);
    const tokens = format.formatToParts(sample).map(({ type, value }) => {
      if (type === "literal") return value.replaceAll("\u202f", " "); // as format does
      const letter = `%${letters[type]}`;
      if (!named[type] || /^\d+$/.test(value)) return value[0] === "0" ? letter.toUpperCase() : letter;
      const all = named[type].map((time) => part(format.formatToParts(time), type).replaceAll("\u202f", " "));
      return letter + indexIn(names, all.join("|"));
    });
    return tokens.join("");
  }
  // Few patterns are different, so a list has those, and a letter for each choice.
  function list(/** @type {string[]} */ patterns) {
    const different = [...new Set(patterns)];
    return [patterns.map((p) => String.fromCharCode(40 + different.indexOf(p))).join(""), ...different];
  }
  const day = { year: "numeric", day: "numeric" };
  const lengths = [{ ...day, month: "long", weekday: "long" }, ...["long", "short", "numeric"].map((month) => ({ ...day, month }))];
  const clock = { hour: "2-digit", minute: "2-digit" };
  const styles = ["full", "long", "medium", "short"];
  const cycles = [undefined, "h12", "h23"];
  return {
    cycle: dateFormat(locale, clock).resolvedOptions().hourCycle,
    dates: list(choices(dateFields).map(pattern)),
    eras: locale === "en" ? table(widths, (era) => list(choices(dateFields).map((o) => pattern({ ...o, era })))) : {},
    times: list(choices(timeFields).map(pattern)),
    // < and > stand for the patterns of date and time.
    glue: lengths.map((date) => pattern({ ...date, ...clock }).replace(pattern(date), "<").replace(pattern(clock), ">")),
    weekdays: list(choices({ weekday: widths, ...timeFields, timeZoneName: [] }).map(pattern)),
    styles: list(cycles.flatMap((hourCycle) =>
      choices({ dateStyle: styles, timeStyle: styles }).map((o) => pattern({ ...o, hourCycle })))),
    names,
  };
}

// ---- Numbers, as src/numbers.js reads them

/** @type {Record<string, string>} */
const marks = { integer: "#", group: "#", decimal: "#", fraction: "#", currency: "¤" };
const shape = (/** @type {{type: string, value: string}[]} */ parts) =>
  parts.map(({ type, value }) => marks[type] ?? value).join("").replace(/#+/, "#");
const currencies = Intl.supportedValuesOf("currency");
const regions = times(676, (i) => String.fromCharCode(65 + Math.floor(i / 26), 65 + (i % 26)));

/** @type {(locale: string, currency: string, currencyDisplay: string) => string} */
const symbol = (locale, currency, currencyDisplay) =>
  part(numberParts(locale, { style: "currency", currency, currencyDisplay }, 1), "currency");
/** @type {(value: unknown, usual: unknown) => unknown} */
const unless = (value, usual) => (JSON.stringify(value) === JSON.stringify(usual) ? undefined : value);

function numbers(/** @type {string} */ locale) {
  // The shapes without a sign, with a minus and with a plus, and the separators of groups and of the fraction.
  const layout = (/** @type {object} */ options) => {
    const parts = numberParts(locale, { ...options, minimumFractionDigits: 1 }, 1234567);
    const signed = [-1, 1].map((n) => shape(numberParts(locale, { ...options, signDisplay: "always" }, n)));
    return [shape(parts), ...signed, part(parts, "group"), part(parts, "decimal")];
  };
  const money = (/** @type {string} */ currency) =>
    ["standard", "accounting"].flatMap((currencySign) =>
      ["narrowSymbol", "code"].map((currencyDisplay) => layout({ style: "currency", currency, currencySign, currencyDisplay })));
  // For each power of ten: the power that is shown, and the shape.
  const compact = (/** @type {string} */ compactDisplay) =>
    times(15, (power) => {
      const parts = numberParts(locale, { notation: "compact", compactDisplay, useGrouping: false }, 2 * 10 ** power);
      return [power + 1 - part(parts, "integer").length, shape(parts)];
    });
  const scientific = numberParts(locale, { notation: "scientific" }, 0.1);
  return {
    decimal: layout({}),
    percent: layout({ style: "percent" }),
    money: money("GBP"),
    ownMoney: table(["EUR", "TRY"], (currency) => unless(money(currency), money("GBP"))),
    symbol: table(currencies, (c) => unless(symbol(locale, c, "symbol"), c)),
    narrowSymbol: table(currencies, (c) =>
      unless(symbol(locale, c, "narrowSymbol"), locale === "en" ? c : symbol("en", c, "narrowSymbol"))),
    groupsFrom: part(numberParts(locale, {}, 1000), "group") ? 4 : 5,
    lakhs: part(numberParts(locale, {}, 100000), "integer") === "1",
    nan: NaN.toLocaleString(locale),
    exponent: [part(scientific, "exponentSeparator"), part(scientific, "exponentMinusSign")],
    compact: table(locale.startsWith("en") ? ["short", "long"] : ["short"], compact),
    digits: locale !== "en" ? undefined : table(currencies, (currency) =>
      unless(new Intl.NumberFormat("en", { style: "currency", currency }).resolvedOptions().maximumFractionDigits, 2)),
  };
}

// ---- Words

function words(/** @type {string} */ locale) {
  const rules = new Intl.PluralRules(locale);
  const counts = Object.fromEntries([1000000, 1.5, 5, 2, 1].map((n) => [rules.select(n), n]));
  const plural = (/** @type {(n: number) => {type: string, value: string}[]} */ parts) =>
    table(Object.keys(counts), (name) => unless(shape(parts(counts[name])), name !== "other" && shape(parts(counts.other))));
  const english = locale === "en";
  const relative = (/** @type {any} */ style) =>
    table(["second", "minute", "hour", "day", "week", "month", "quarter", "year"], (/** @type {any} */ unit) => [
      ...[-1, 1].map((sign) => plural((n) => new Intl.RelativeTimeFormat(locale, { style }).formatToParts(sign * n, unit))),
      times(5, (i) => new Intl.RelativeTimeFormat(locale, { style, numeric: "auto" }).format(i - 2, unit).replace(/.*\d.*/, "")),
    ]);
  const units = [...Intl.supportedValuesOf("unit"), "kilometer-per-hour", "mile-per-hour", "meter-per-second"];
  const region = new Intl.DisplayNames(locale, { type: "region", fallback: "none" });
  return {
    relative: table(english ? widths : ["long"], relative),
    lists: table(["conjunction", "disjunction", "unit"], (/** @type {any} */ type) =>
      table(widths, (/** @type {any} */ style) =>
        ["##", "####"].flatMap((items) => new Intl.ListFormat(locale, { type, style }).format([...items]).split("#").slice(1, -1)))),
    units: table(english ? units : [], (unit) =>
      table(widths, (unitDisplay) => plural((n) => numberParts(locale, { style: "unit", unit, unitDisplay }, n)))),
    currencies: table(english ? "USD EUR GBP JPY CAD AUD NZD CHF CNY INR BRL MXN SEK NOK DKK PLN".split(" ") : [], (currency) =>
      plural((n) => numberParts(locale, { style: "currency", currency, currencyDisplay: "name", maximumFractionDigits: 0 }, n)
        .map((p) => (p.type === "currency" ? { ...p, type: "unit" } : p)))),
    regions: english ? table(regions, (code) => region.of(code)) : undefined,
  };
}

// ---- The order of characters, as src/globals/collator.js reads it

function order() {
  const blocks = [[0, 0x700], [0x900, 0x980], [0x1100, 0x1200], [0x1e00, 0x27c0], [0x2b00, 0x2c00], [0x3000, 0x3100],
    [0xfe00, 0xff00], [0xfffd, 0xfffe], [0x1f1e6, 0x1fb00]];
  const [base, accent, variant] = ["base", "accent", "variant"].map((/** @type {any} */ sensitivity) =>
    new Intl.Collator("en", { sensitivity }).compare);
  const characters = blocks
    .flatMap(([from, to]) => times(to - from, (i) => String.fromCodePoint(from + i)))
    .filter((c) => /\P{Cn}/u.test(c) && (c.normalize("NFKD") === c || /[йЙ´¨]/.test(c)))
    .sort(variant);
  return characters.map((c, i) => {
    const before = characters[i - 1] ?? "\0";
    const level = [base, accent, variant, () => 1].findIndex((compare) => compare(before, c));
    return 4 * (Number(c.codePointAt(0)) - Number(before.codePointAt(0))) + level;
  });
}

// A part is JSON inside a text, so that a script parses only what it uses.
const parts = { dates, numbers, words, zones: namesOfZones };
const data = {
  regions: table(locales.filter((l) => !l.includes("-")), (l) => new Intl.Locale(l).maximize().region),
  ...Object.fromEntries(Object.entries(parts).map(([name, make]) => [name, table(locales, (l) => JSON.stringify(make(l)))])),
};
writeFileSync("src/data/locales.json", `${JSON.stringify(data, null, 1)}\n`);
writeFileSync("src/data/zones.json", `${JSON.stringify(zoneData, null, 1)}\n`);
writeFileSync("src/data/order.json", `${JSON.stringify(order())}\n`);
