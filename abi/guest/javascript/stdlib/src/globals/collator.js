// Compares texts like a dictionary: letters first, then accents, then small letters before capital ones.
import order from "../data/order.json";
import { lacks, option, wanted, withKeywords } from "../tags.ts";

// A weight has three parts: letter << 12 | accent << 4 | variant. An accent by itself has no letter.
const weights = new Map();
const letterStep = 8 << 12; // leaves room for the letters that a language adds
let [code, weight] = [0, 0];
for (const step of order) { // 4 times the distance from the last character, plus the first part that differs
  code += step >> 2;
  weight = [(weight & ~0xfff) + letterStep, (weight & ~0xf) + 0x10, weight + 1, weight][step & 3];
  weights.set(String.fromCodePoint(code), weight);
}
const afterAll = (weight >> 12) + 8;
const letterOf = (character) => weights.get(character) >> 12;
const [zero, latin, greek, cyrillic, armenian] = [..."0aαаա"].map(letterOf);

// Letters that count as others with an accent.
const common = { ß: "s\u0335s", æ: "a\u0335e", œ: "o\u0335e", ø: "o\u0338", ł: "l\u0335", đ: "d\u0335", ħ: "h\u0335" };
// A language's own letters, each list after its first one. Those after = differ like accents.
const alphabets = {
  cs: "c č,h ch,r ř,s š,z ž",
  da: "y=ü,z æ=ä ø=ö å=aa",
  es: "n ñ",
  fi: "y=ü,z å ä=æ ö=ø",
  nb: "y=ü,z æ=ä=ę ø=ö=œ å=aa",
  pl: "a ą,c ć,e ę,l ł,n ń,o ó,s ś,z ź ż",
  sv: "y=ü,z å ä=æ=ę ö=ø=œ=ô",
  tr: "c ç,g ğ,h ı,o ö,s ş,u ü",
  uk: "г ґ,і ї",
};
alphabets.no = alphabets.nb;
const languages = [...Object.keys(alphabets), "en", "de", "fr", "id", "it", "nl", "pt", "ru", "ja", "ko", "zh"];
const known = (tag) => languages.includes(tag.language);

// Returns the weights of a language's letters, and an expression that splits a text into letters.
function alphabetOf(language) {
  const own = new Map(Object.entries(common).map(([letter, as]) => [letter, [...as].map((c) => weights.get(c))]));
  own.set("и\u0306", [weights.get("й")]);
  for (const list of alphabets[language]?.split(",") ?? []) {
    list.split(" ").forEach((same, i) => same.split("=").forEach((letter, accent) => {
      own.set(letter.normalize("NFD"), [weights.get(list[0]) + (i << 12) + (accent << 4)]);
    }));
  }
  const long = [...own.keys()].filter((letter) => letter.length > 1);
  if (language === "tr") long.push("I\u0307");
  return { own, letters: new RegExp(`${long.join("|")}|\\d+|[^]`, "giu") };
}
const prepared = { en: alphabetOf("en") };

function compareLists(a, b) {
  for (let i = 0; i < a.length && i < b.length; i++) {
    if (a[i] === b[i]) continue;
    for (const c of [a[i], b[i]]) if (typeof c === "string") lacks(`the order of ${c}`);
    return a[i] < b[i] ? -1 : 1;
  }
  return Math.sign(a.length - b.length);
}

export class Collator {
  #language;
  #options;
  #keys = new Map(); // sorting compares each text many times
  constructor(locales, options = {}) {
    const tags = wanted(locales);
    const tag = tags.find(known) ?? (tags[0] && lacks(`the alphabet of ${tags[0].baseName}`));
    const given = withKeywords(tag, options);
    this.#language = tag?.language ?? "en";
    const o = (this.#options = {
      locale: tag?.baseName ?? "en-US",
      usage: option(given, "usage", ["sort", "search"], "sort"),
      sensitivity: option(given, "sensitivity", ["base", "accent", "case", "variant"], "variant"),
      ignorePunctuation: Boolean(given.ignorePunctuation),
      collation: given.collation ?? "default",
      numeric: Boolean(given.numeric),
      caseFirst: option(given, "caseFirst", ["upper", "lower", "false"], this.#language === "da" ? "upper" : "false"),
    });
    if (o.collation !== "default") lacks(`the collation ${o.collation}`);
    if (o.usage === "search" && this.#language === "de") lacks("the usage search in de");
    const levels = { base: [0], accent: [0, 1], case: [0, 2], variant: [0, 1, 2] }[o.sensitivity];
    this.compare = (a, b) => {
      const x = this.#key(`${a}`);
      const y = this.#key(`${b}`);
      let result = 0;
      for (let i = 0; i < levels.length && !result; i++) result = compareLists(x[levels[i]], y[levels[i]]);
      return result;
    };
  }

  // Returns the letters, accents and variants of a text. A character of unknown order stays a string.
  #key(text) {
    let key = this.#keys.get(text);
    if (key) return key;
    key = [[], [], []];
    const { letters } = (prepared[this.#language] ??= alphabetOf(this.#language));
    for (const piece of text.normalize("NFD").match(letters) ?? []) this.#add(key, piece, 0);
    if (this.#options.locale === "fr-CA") key[1].reverse();
    if (this.#keys.size === 4096) this.#keys.clear();
    if (text.length < 64) this.#keys.set(text, key);
    return key;
  }

  #add(key, piece, variant) {
    const { numeric, ignorePunctuation, caseFirst, sensitivity } = this.#options;
    const language = this.#language;
    if (piece >= "0" && piece < ":" && (numeric || piece.length > 1)) {
      const digits = numeric ? piece.replace(/^0+/, "") : piece;
      if (numeric) key[0].push(zero, digits.length, ...Array.from(digits, Number));
      else for (const digit of digits) this.#add(key, digit, variant);
      return;
    }
    if (ignorePunctuation && /[\p{P}\s]/u.test(piece)) return;
    const small = language === "tr" && piece[0] === "I" ? (piece[1] ? "i" : "ı") : piece.toLowerCase();
    const found = prepared[language].own.get(small) ?? [weights.get(small)];
    const asian = language === "ja" || language === "ko" || language === "zh"; // they order their scripts by sound
    if (found[0] === undefined || (asian && found[0] >> 12 >= greek)) {
      const plain = piece.normalize("NFKD");
      if (plain !== piece) for (const c of plain) this.#add(key, c, 1);
      else key[0].push(!asian && piece >= "一" && piece <= "龥" ? afterAll + piece.charCodeAt(0) : piece);
      return;
    }
    const capital = (small !== piece) !== (caseFirst === "upper") ? 32 : 0;
    for (const weight of found) {
      if (!weight) continue;
      const letter = weight >> 12;
      const first = (language === "ru" || language === "uk") && letter >= cyrillic && letter < armenian;
      if (letter) key[0].push(first ? latin - 1 + letter / armenian : letter);
      key[1].push(weight & 0xff0);
      if (letter) key[2].push(sensitivity === "case" ? capital : capital + (weight & 0xf) + variant);
    }
  }

  resolvedOptions() {
    return { ...this.#options };
  }
  static supportedLocalesOf(locales) {
    return wanted(locales).filter(known).map((tag) => tag.baseName + tag.rest);
  }
}

const usual = new Collator();
let last; // the latest other collator, and its arguments

export function localeCompare(other, locales, options) {
  if (locales === undefined && options === undefined) return usual.compare(this, other);
  const asked = JSON.stringify([locales, options]);
  if (last?.asked !== asked) last = { asked, collator: new Collator(locales, options) };
  return last.collator.compare(this, other);
}
