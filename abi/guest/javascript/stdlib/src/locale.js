import { cs, da, de, en, es, fi, fr, id, it, ja, ko, nb, nl, pl, pt, pt_PT, ru, sv, tr, uk, zh } from "make-plural/plurals";
import data from "./data/locales.json";
import runtime from "./runtime.cjs";
import { lacks, wanted, withKeywords } from "./tags.ts";

const plurals = { cs, da, de, en, es, fi, fr, id, it, ja, ko, nb, nl, pl, pt, "pt-PT": pt_PT, ru, sv, tr, uk, zh };

// Returns the name of the data for a tag, or undefined. Another region's formats would be wrong.
function keyOf({ language, script, region }) {
  if (language === "no") language = "nb";
  if (script && script !== (language === "zh" ? "Hans" : "Latn")) return undefined;
  const key = !region || region === data.regions[language] ? language : `${language}-${region}`;
  return Object.hasOwn(data.dates, key) ? key : undefined;
}

// Returns a part of a locale's data, which intl.mjs has written.
export function dataOf(part, key) {
  if (typeof data[part][key] === "string") data[part][key] = JSON.parse(data[part][key]);
  return data[part][key];
}
for (const part of ["dates", "numbers"]) dataOf(part, "en"); // once for all messages
const { prepare, ownTexts } = runtime.shared;
prepare(() => {
  for (const key of wanted(ownTexts.locales).map(keyOf)) if (key) for (const part of ["dates", "numbers"]) dataOf(part, key);
}, 10);

// What all formatters have in common. given has the caller's options, and options the resolved ones.
export class Formatter {
  constructor(locales, options = {}) {
    const tags = wanted(locales);
    const tag = tags.find(new.target.keyOf) ?? (tags[0] && lacks(tags.map((tag) => tag.baseName).join()));
    this.key = tag ? new.target.keyOf(tag) : "en";
    this.locale = tag?.baseName ?? "en-US";
    this.given = withKeywords(tag, options);
    const { numberingSystem = "latn" } = this.given;
    if (numberingSystem !== "latn") lacks(`the numberingSystem ${numberingSystem}`);
  }
  lacks(what) {
    lacks(`${what} in ${this.locale}`);
  }
  // Returns the plural category for the digits of a number.
  plural(digits, ordinal) {
    return (plurals[this.key] ?? plurals[this.key.slice(0, 2)])(digits, ordinal);
  }
  resolvedOptions() {
    const all = Object.entries({ locale: this.locale, ...this.options });
    return Object.fromEntries(all.filter(([, value]) => value !== undefined));
  }
  static keyOf = keyOf;
  static supportedLocalesOf(locales) {
    return wanted(locales).filter(this?.keyOf ?? keyOf).map((tag) => tag.baseName + tag.rest);
  }
}

export const join = (parts) => parts.map((part) => part.value).join("");
