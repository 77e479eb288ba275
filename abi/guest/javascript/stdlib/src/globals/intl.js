// Intl for the locales that intl.mjs lists. What their data lacks is an error.
import { install } from "../install.js";
import { DateTimeFormat } from "../dates.js";
import { NumberFormat, decimal, digitOptions, filled, written } from "../numbers.js";
import { Formatter, dataOf, join } from "../locale.js";
import { lacks, option, parseTag, withKeywords } from "../tags.ts";
import { zoneNames } from "../zones.js";

export { setLocalZone } from "../zones.js";

const widths = ["long", "short", "narrow"];

class PluralRules extends Formatter {
  static keyOf = (tag) => Formatter.keyOf(tag) ?? Formatter.keyOf({ language: tag.language });
  constructor(locales, options) {
    super(locales, options);
    const type = option(this.given, "type", ["cardinal", "ordinal"], "cardinal");
    this.options = { type, ...digitOptions(this.given, 0, 3) };
  }
  select(value) {
    const number = decimal(Number(value));
    return number ? this.plural(written(number, this.options), this.options.type === "ordinal") : "other";
  }
  resolvedOptions() {
    const found = [1, 2, 3, 5, 8, 1.5, 1e6].map((n) => this.plural(n, this.options.type === "ordinal"));
    return { ...super.resolvedOptions(), pluralCategories: [...new Set(found.filter((c) => c !== "other").sort()), "other"] };
  }
}

class RelativeTimeFormat extends Formatter {
  #units;
  #numbers = new NumberFormat(this.locale);
  constructor(locales, options) {
    super(locales, options);
    const style = option(this.given, "style", widths, "long");
    this.options = { style, numeric: option(this.given, "numeric", ["always", "auto"], "always"), numberingSystem: "latn" };
    this.#units = dataOf("words", this.key).relative[style] ?? this.lacks(`${style} relative times`);
  }
  format(value, unit) {
    return join(this.formatToParts(value, unit));
  }
  formatToParts(input, name) {
    const [value, unit] = [Number(input), String(name).replace(/s$/, "")];
    if (!Number.isFinite(value)) throw new RangeError(`Invalid value argument for format() '${input}'`);
    if (!this.#units[unit]) throw new RangeError(`Invalid unit argument for format() '${name}'`);
    const [past, future, words] = this.#units[unit];
    if (this.options.numeric === "auto" && words[value + 2]) return [{ type: "literal", value: words[value + 2] }];
    const shapes = value < 0 || Object.is(value, -0) ? past : future;
    const parts = this.#numbers.formatToParts(Math.abs(value)).map((part) => ({ ...part, unit }));
    return filled(shapes[this.plural(written(decimal(value), this.#numbers.options))] ?? shapes.other, parts, "literal");
  }
}

// Spanish avoids the same sound twice.
function spanish(word, next) {
  if (word === " y " && /^(i|hi(?![ae]))/i.test(next)) return " e ";
  return word === " o " && /^(h?o|8|11( |$))/i.test(next) ? " u " : word;
}

class ListFormat extends Formatter {
  constructor(locales, options) {
    super(locales, options);
    const type = option(this.given, "type", ["conjunction", "disjunction", "unit"], "conjunction");
    this.options = { type, style: option(this.given, "style", widths, "long") };
  }
  format(list) {
    return join(this.formatToParts(list));
  }
  formatToParts(list = []) {
    const [pair, first, middle, last] = dataOf("words", this.key).lists[this.options.type][this.options.style];
    return [...list].flatMap((value, i, { length }) => {
      const word = length === 2 ? pair : i === 1 ? first : i === length - 1 ? last : middle;
      const before = { type: "literal", value: this.key.startsWith("es") ? spanish(word, value) : word };
      return [before, { type: "element", value }].slice(i && word ? 0 : 1);
    });
  }
}

class DisplayNames extends Formatter {
  constructor(locales, options) {
    super(locales, options);
    const { type, style = "long", fallback = "code" } = this.given;
    if (type !== "region" || style !== "long" || this.key !== "en") this.lacks(`${style} DisplayNames of type ${type}`);
    this.options = { style, type, fallback };
  }
  of(code) {
    if (!/^[a-z]{2}$/i.test(code)) lacks(`the region ${code}`);
    return dataOf("words", "en").regions[code] ?? (this.options.fallback === "code" ? code : undefined);
  }
}

// The rules of https://unicode.org/reports/tr29.
const extend = "[\\p{Grapheme_Extend}\\p{Mc}\\p{EMod}\\u200d\\u0e33\\u0eb3]";
const hangul = "[\\u1100-\\u115f]*[가-힣\\u1160-\\u11a7][\\u1160-\\u11ff]*";
const joined = "(?<=\\p{ExtPict}\\P{L}?\\u200d)\\p{ExtPict}|(?<=[\\u094d\\u09cd\\u0acd\\u0b4d\\u0c4d\\u0d4d])\\p{Lo}";
const grapheme = `\\r\\n|\\p{Cc}|(?:\\p{RI}{2}|${hangul}|[^])(?:${extend}|${joined})*`;
const inWord = "(?<=[\\p{L}\\p{M}])['’.·](?=\\p{L})|(?<=\\p{Nd})['’.,;](?=\\p{Nd})";
const segments = { grapheme, word: `(?:[\\p{L}\\p{Nd}_]${extend}*|${inWord})+| +|${grapheme}` };
const withoutSpaces = /[\u0e00-\u0eff\u1000-\u109f\u1780-\u17ff\u3040-\u30ff\u3400-\u9fff]/;

class Segmenter extends Formatter {
  static keyOf = () => "en"; // the rules are the same in all languages
  #pattern;
  constructor(locales, options) {
    super(locales, options);
    const { granularity = "grapheme" } = this.given;
    this.options = { granularity };
    this.#pattern = new RegExp(segments[granularity] ?? lacks(`the granularity ${granularity}`), "gu");
  }
  segment(text) {
    const [input, pattern, words] = [String(text), this.#pattern, this.options.granularity === "word"];
    if (words && withoutSpaces.test(input)) lacks("the words of scripts without spaces");
    return {
      *[Symbol.iterator]() {
        for (const { 0: segment, index } of input.matchAll(pattern)) {
          yield { segment, index, input, ...(words && { isWordLike: /[\p{L}\p{Nd}]/u.test(segment) }) };
        }
      },
      containing(at = 0) {
        for (const found of this) if (at >= found.index && at < found.index + found.segment.length) return found;
      },
    };
  }
}

class Locale {
  constructor(text, options = {}) {
    for (const name in options) lacks(`the option ${name} of Locale`);
    const tag = parseTag(text);
    Object.assign(this, withKeywords(tag, {}), tag);
  }
  toString() {
    return this.baseName + this.rest;
  }
}

// These classes can also be called without new.
const callable = (type) => new Proxy(type, { apply: (target, self, args) => new target(...args) });
let Collator;

install({
  Intl: {
    get Collator() {
      return (Collator ??= callable(require("guesthand:globals/collator").Collator));
    },
    set Collator(other) {
      Collator = other;
    },
    DateTimeFormat: callable(DateTimeFormat),
    DisplayNames,
    ListFormat,
    Locale,
    NumberFormat: callable(NumberFormat),
    PluralRules,
    RelativeTimeFormat,
    Segmenter,
    getCanonicalLocales: (locales) => [...new Set([locales ?? []].flat().map(parseTag).map((t) => t.baseName + t.rest))],
    supportedValuesOf: (key) => (key === "timeZone" ? zoneNames() : lacks(`supportedValuesOf("${key}")`)),
  },
});

const date = { year: "numeric", month: "numeric", day: "numeric" };
const time = { hour: "numeric", minute: "numeric", second: "numeric" };
const asks = (options, fields) => options && fields.some((field) => options[field] !== undefined);
const dateFields = ["weekday", "year", "month", "day", "dateStyle"];
const timeFields = ["hour", "minute", "second", "fractionalSecondDigits", "timeStyle"];

// Returns a method that adds fields unless the caller has asked for some.
const local = (added, fields) =>
  function (locales, options) {
    const all = asks(options, fields) ? options : { ...options, ...added };
    return isNaN(this) ? "Invalid Date" : new DateTimeFormat(locales, all).format(this);
  };
const dateAndTime = local({ ...date, ...time }, [...dateFields, ...timeFields]);

export const toLocaleDateString = local(date, dateFields);
export const toLocaleTimeString = local(time, timeFields);
export function toLocaleString(locales, options) {
  if (this instanceof Date) return dateAndTime.call(this, locales, options);
  if (this.length === undefined) return new NumberFormat(locales, options).format(this.valueOf());
  return Array.from(this, (item) => item?.toLocaleString(locales, options)).join();
}
