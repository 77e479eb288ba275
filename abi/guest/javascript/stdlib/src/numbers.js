// In a shape, # stands for the number and ¤ for the currency.
import { Formatter, dataOf, join } from "./locale.js";
import { lacks, option } from "./tags.ts";

const modes = ["ceil", "floor", "expand", "trunc", "halfCeil", "halfFloor", "halfExpand", "halfTrunc", "halfEven"];
const increments = [1, 2, 5, 10, 20, 25, 50, 100, 200, 250, 500, 1000, 2000, 2500, 5000];
const signs = { "-": "minusSign", "−": "minusSign", "+": "plusSign", "%": "percentSign", "¤": "currency" };

function count(options, name, least, most) {
  if (options[name] === undefined) return undefined;
  if (!(options[name] >= least && options[name] <= most)) throw new RangeError(`${name} value is out of range.`);
  return Math.floor(options[name]);
}

// Returns the options for digits and rounding. least and most are the style's digits behind the point.
export function digitOptions(given, least, most, compact) {
  const o = {
    minimumIntegerDigits: count(given, "minimumIntegerDigits", 1, 21) ?? 1,
    roundingIncrement: option(given, "roundingIncrement", increments, 1),
    roundingMode: option(given, "roundingMode", modes, "halfExpand"),
    roundingPriority: option(given, "roundingPriority", ["auto", "morePrecision", "lessPrecision"], "auto"),
    trailingZeroDisplay: option(given, "trailingZeroDisplay", ["auto", "stripIfInteger"], "auto"),
  };
  const fewest = count(given, "minimumSignificantDigits", 1, 21);
  const significant = count(given, "maximumSignificantDigits", fewest ?? 1, 21);
  const from = count(given, "minimumFractionDigits", 0, 100);
  const to = count(given, "maximumFractionDigits", from ?? 0, 100);
  const both = o.roundingPriority !== "auto";
  if (compact && !both && (fewest ?? significant ?? from ?? to) === undefined) {
    return digitOptions({ ...o, roundingPriority: "morePrecision", maximumSignificantDigits: 2 }, 0, 0);
  }
  if (both || fewest || significant) [o.minimumSignificantDigits, o.maximumSignificantDigits] = [fewest ?? 1, significant ?? 21];
  if (both || !(fewest || significant)) {
    o.minimumFractionDigits = from ?? Math.min(least, to ?? least);
    o.maximumFractionDigits = to ?? Math.max(o.minimumFractionDigits, o.roundingIncrement > 1 ? least : most);
  }
  if (o.roundingIncrement > 1 && (o.maximumSignificantDigits || o.minimumFractionDigits !== o.maximumFractionDigits)) {
    throw new RangeError("roundingIncrement needs a fixed number of fraction digits");
  }
  return o;
}

export class NumberFormat extends Formatter {
  #data = dataOf("numbers", this.key);
  #layout = this.#data.decimal; // the shapes without a sign, with a minus and with a plus, then two separators
  #symbol;
  #names; // the shapes of a unit or a currency's name, by plural category
  #scales; // of the compact notation
  constructor(locales, options) {
    super(locales, options);
    const { given } = this;
    const first = (name, ...values) => option(given, name, values, values[0]);
    const o = {
      numberingSystem: "latn",
      style: first("style", "decimal", "percent", "currency", "unit"),
      notation: first("notation", "standard", "compact", "scientific", "engineering"),
      signDisplay: first("signDisplay", "auto", "always", "never", "exceptZero", "negative"),
    };
    const compact = o.notation === "compact";
    const { useGrouping = compact ? "min2" : "auto" } = given;
    o.useGrouping = useGrouping === true ? "always" : !!useGrouping && option({ useGrouping }, "useGrouping", ["auto", "always", "min2"]);
    let digits = [0, 3];
    if (o.style === "percent") {
      digits = [0, 0];
      this.#layout = this.#data.percent;
    } else if (o.style === "unit") {
      o.unit = given.unit;
      o.unitDisplay = first("unitDisplay", "short", "long", "narrow");
      this.#names = dataOf("words", this.key).units[o.unit]?.[o.unitDisplay] ?? this.lacks(`the unit ${o.unit}`);
    } else if (o.style === "currency") {
      if (given.currency === undefined) throw new TypeError("Currency code is required with currency style.");
      o.currency = String(given.currency).toUpperCase();
      o.currencyDisplay = first("currencyDisplay", "symbol", "narrowSymbol", "code", "name");
      o.currencySign = first("currencySign", "standard", "accounting");
      digits.fill(dataOf("numbers", "en").digits[o.currency] ?? 2);
      this.#useCurrency(o);
    }
    if (compact) {
      o.compactDisplay = first("compactDisplay", "short", "long");
      if (o.style !== "decimal" && this.key !== "en") this.lacks(`a compact ${o.style}`);
      if (o.style === "percent") [this.#layout, this.#names] = [this.#data.decimal, { other: "#%" }];
      if (o.currencySign === "accounting") lacks("compact accounting");
      this.#scales = this.#data.compact[this.#symbol ? "short" : o.compactDisplay] ?? this.lacks("compactDisplay long");
    }
    this.options = Object.assign(o, digitOptions(given, ...digits, compact));
    this.format = (value) => join(this.formatToParts(value));
  }

  #useCurrency({ currency, currencyDisplay: display, currencySign }) {
    if (!/^[A-Z]{3}$/.test(currency)) throw new RangeError(`Invalid currency code : ${currency}`);
    if (display === "name") {
      this.#names = dataOf("words", this.key).currencies[currency] ?? this.lacks(`the name of ${currency}`);
      return;
    }
    const usual = display === "narrowSymbol" ? dataOf("numbers", "en").narrowSymbol[currency] : undefined;
    this.#symbol = this.#data[display]?.[currency] ?? usual ?? currency;
    const layouts = (this.#data.ownMoney[currency] ?? this.#data.money).slice(currencySign === "accounting" ? 2 : 0);
    const beside = this.#symbol.at(layouts[0][0].startsWith("#") ? 0 : -1); // a letter does not touch the number
    this.#layout = layouts[/\p{S}/u.test(beside) ? 0 : 1];
  }

  formatToParts(input) {
    const { style, signDisplay } = this.options;
    const value = Number(input);
    const negative = value < 0 || Object.is(value, -0);
    const number = decimal(input);
    const odd = Number.isNaN(value) ? { type: "nan", value: this.#data.nan } : { type: "infinity", value: "∞" };
    const { parts, text, power } = number ? this.#digits(shifted(number, style === "percent" ? 2 : 0)) : { parts: [odd] };
    const zero = Number.isNaN(value) || Number(text) === 0;
    const signed = { auto: negative, always: true, exceptZero: !zero, negative: negative && !zero }[signDisplay];
    const all = [...this.#layout[!signed ? 0 : negative ? 1 : 2]].flatMap((c) =>
      c === "#" ? parts : { type: signs[c] ?? "literal", value: c === "¤" ? this.#symbol : c });
    if (!this.#names) return all;
    return filled((power === 0 && this.#names[this.plural(text)]) || this.#names.other, all, style === "currency" ? style : "unit");
  }

  formatRange() {
    lacks("formatRange");
  }

  // Returns the power of ten that the notation takes out of a number with a magnitude, and the shape that says so.
  #scale(magnitude) {
    const { notation } = this.options;
    if (this.#scales) return this.#scales[Math.max(0, Math.min(14, magnitude))];
    return [notation === "standard" ? 0 : notation === "scientific" ? magnitude : 3 * Math.floor(magnitude / 3)];
  }

  #digits(number) {
    const { useGrouping, notation, minimumIntegerDigits } = this.options;
    let [power, shape] = this.#scale(magnitude(number));
    let text = written(shifted(number, -power), this.options);
    if (notation !== "standard" && Number(text)) { // 999,999 becomes 1M
      [power, shape] = this.#scale(magnitude(decimal(text)) + power);
      text = written(shifted(number, -power), this.options);
    }
    const [digits, fraction] = text.split(".");
    const whole = digits.padStart(minimumIntegerDigits, "0");
    const grouped = whole.length >= { always: 4, min2: 5, auto: this.#data.groupsFrom }[useGrouping];
    const lakhs = this.#data.lakhs && this.options.currencySign !== "accounting";
    const groups = grouped ? whole.split(lakhs ? /(?=(?:\d\d)*\d{3}$)/ : /(?=(?:\d{3})+$)/) : [whole];
    const parts = groups.flatMap((value) => [{ type: "group", value: this.#layout[3] }, { type: "integer", value }]).slice(1);
    if (fraction) parts.push({ type: "decimal", value: this.#layout[4] }, { type: "fraction", value: fraction });
    if (!shape && notation !== "standard") {
      parts.push({ type: "exponentSeparator", value: this.#data.exponent[0] });
      if (power < 0) parts.push({ type: "exponentMinusSign", value: this.#data.exponent[1] });
      parts.push({ type: "exponentInteger", value: String(Math.abs(power)) });
    }
    return { parts: shape ? filled(shape, parts, "compact") : parts, text, power };
  }
}

// Puts the parts of a number into a shape, whose words have a type.
export function filled(shape, parts, type) {
  const pieces = shape.split(type === "literal" ? /(#)/ : /(\s*)(#)(\s*)/).filter(Boolean);
  return pieces.flatMap((value) => (value === "#" ? parts : { type: value.trim() ? type : "literal", value }));
}

// Returns a number as digits and how many of them are behind the point, or undefined if it is not finite. It has the
// digits that people see: 1.005 has three places, although the nearest binary number is a little smaller.
export function decimal(value) {
  const exact = typeof value === "bigint" || (typeof value === "string" && /^-?\d+(\.\d+)?$/.test(value));
  if (!exact && !Number.isFinite(Number(value))) return undefined;
  const [mantissa, exponent = 0] = String(exact ? value : Number(value)).split("e");
  const [first, rest = ""] = mantissa.replace("-", "").split(".");
  return { digits: BigInt(first + rest), places: rest.length - Number(exponent), negative: mantissa[0] === "-" };
}

const shifted = (number, power) => (power ? { ...number, places: number.places - power } : number);
const magnitude = ({ digits, places }) => (digits ? String(digits).length - places - 1 : 0);

function rounded({ digits, places, negative }, to, { roundingMode, roundingIncrement }) {
  if (places < to) digits *= 10n ** BigInt(to - places);
  const unit = 10n ** BigInt(Math.max(0, places - to)) * BigInt(roundingIncrement);
  const [steps, rest] = [digits / unit, digits % unit];
  const direction = roundingMode.replace("half", "").toLowerCase();
  const away = { ceil: !negative, floor: negative, expand: true, even: steps % 2n === 1n }[direction];
  const up = roundingMode.startsWith("half") && 2n * rest !== unit ? 2n * rest > unit : rest && away;
  return { digits: (up ? steps + 1n : steps) * BigInt(roundingIncrement), places: to };
}

// Rounds a number as the options say, and returns its digits with a point.
export function written(number, o) {
  const significant = o.maximumSignificantDigits - magnitude(number) - 1; // as places
  const bySignificant = o.roundingPriority === "auto"
    ? o.maximumSignificantDigits
    : significant >= o.maximumFractionDigits === (o.roundingPriority === "morePrecision");
  const result = rounded(number, bySignificant ? significant : o.maximumFractionDigits, o);
  const least = bySignificant ? o.minimumSignificantDigits - magnitude(result) - 1 : o.minimumFractionDigits;
  const places = Math.max(0, result.places);
  const text = (result.digits + "0".repeat(places - result.places)).padStart(places + 1, "0");
  const whole = text.slice(0, text.length - places);
  const fraction = text.slice(whole.length).replace(/0+$/, "");
  return fraction || (least > 0 && o.trailingZeroDisplay === "auto") ? `${whole}.${fraction.padEnd(least, "0")}` : whole;
}
