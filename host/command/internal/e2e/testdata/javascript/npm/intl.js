// Returns a line for each of many calls of Intl. The choices are random, but the same in each run.
let seed = 1;
const random = () => (seed = (seed * 48271) % 2147483647) / 2147483647;
const one = (...all) => all[Math.floor(random() * all.length)];
const rare = (...all) => (random() < 0.2 ? one(...all) : undefined);
const word = (text) => one(...text.split(" "));

const locale = () => one("en-US", word("en en-CA en-GB en-IE en-AU en-NZ en-IN de-DE de-AT de-CH nl da nb-NO sv-SE fi"),
  word("fr fr-CA es es-MX it pt-BR pt-PT pl cs tr id ru uk ja-JP ko zh-CN"));
const digits = () => word("numeric 2-digit");
const width = () => word("long short narrow");
const style = () => one(undefined, "full", "long", "medium", "short");
const month = () => word("numeric 2-digit long short");
const day = () => one({}, { weekday: width() }, { month: month(), year: rare(digits()) },
  { weekday: rare(width()), year: one(undefined, digits()), month: month(), day: digits() });
const clock = () => one({}, { hour: digits() }, { hour: digits(), minute: digits() },
  { hour: digits(), minute: digits(), second: digits(), fractionalSecondDigits: rare(1, 3) });
const zone = () => word("UTC America/New_York America/Los_Angeles America/Sao_Paulo Europe/London Europe/Berlin " +
  "Asia/Kolkata Asia/Tokyo Australia/Sydney Africa/Cairo");
const number = () => one(0, 1, 2, 5, 21, 0.5, 2.5, 1.005, 999.999, 999999, 1234, 1e6, Math.floor(random() * 1e9) / 10 ** one(0, 2, 5, 11)) * one(1, 1, -1);
const name = () => [1, 2, 3].map(() => one(..."aAbcehiInosuyzZäÄåéÉèñöøØüßłŁçčæ 0129-_.яйЖ中😀", "", "a", "a")).join("");
// Node 20 and handlers take a currency's usual digits in every notation, and Node 26 only in the standard one.
const withDigits = (o) => (o.currency && o.notation && (o.notation !== "compact" || o.minimumFractionDigits || o.maximumFractionDigits)
  ? { minimumFractionDigits: 0, maximumFractionDigits: 2, ...o } : o);

const kinds = {
  date: () => [(l, o, t) => new Date(t).toLocaleString(l, o), {
    ...one({ dateStyle: style(), timeStyle: style() }, { ...day(), ...clock(), timeZoneName: rare("short", "long", "shortOffset", "longOffset") }),
    timeZone: zone(), hourCycle: rare("h12", "h23"),
  }, Math.floor((random() * 5 - 2) * 1e12)],
  number: () => [(l, o, n) => new Intl.NumberFormat(l, withDigits(o)).formatToParts(n).map((p) => `${p.type}:${p.value}`).join(), {
    ...one({}, { style: "percent" }, rare({ style: "unit", unit: word("day kilobyte celsius mile-per-hour"), unitDisplay: width() }),
      { style: "currency", currency: word("USD EUR GBP JPY CHF SEK INR BRL TRY KWD CAD PLN"), currencyDisplay: rare("code", "narrowSymbol", "name"), currencySign: rare("accounting") }),
    ...one({}, {}, { maximumFractionDigits: one(0, 1, 2) }, { minimumFractionDigits: 2 }, { maximumSignificantDigits: 3, minimumSignificantDigits: rare(2) },
      { minimumFractionDigits: 2, maximumFractionDigits: 2, roundingIncrement: 5 }),
    notation: rare("compact", "compact", "scientific", "engineering"), signDisplay: rare("always", "never", "exceptZero", "negative"),
    roundingMode: rare("floor", "ceil", "trunc", "halfEven"), useGrouping: rare(true, false), trailingZeroDisplay: rare("stripIfInteger"),
  }, number()],
  order: () => [(l, o, a, b) => a.localeCompare(b, l, o),
    { sensitivity: rare("base", "accent", "case"), numeric: rare(true), caseFirst: rare("upper"), ignorePunctuation: rare(true) }, name(), name()],
  // Versions of CLDR disagree about Spanish ordinals.
  plural: () => [(l, o, n) => new Intl.PluralRules(l, l.startsWith("es") ? {} : o).select(n), { type: rare("ordinal") }, number()],
  relative: () => [(l, o, n, unit) => new Intl.RelativeTimeFormat(l, o).format(n, unit),
    { numeric: rare("auto"), style: rare(width()) }, one(-2, -1, 0, 1, 1.5, 5, 22, 1234), word("second hours day week month year")],
  list: () => [(l, o, list) => new Intl.ListFormat(l, o).format(list), { type: rare("disjunction", "unit"), style: width() }, [...word("a ai abo abcde")]],
  segments: () => [(l, o, text) => Array.from(new Intl.Segmenter(l, o).segment(text), (s) => s.segment).join("|"),
    { granularity: rare("word") }, name() + one("👩‍👩‍👧🇩🇪", " can't pay 1,234.5", "e\u0301")],
};

export default (count = 3000) => Array.from({ length: count }, () => {
  const kind = word("date date date number number order order plural relative list segments");
  const [call, ...rest] = kinds[kind]();
  const args = [locale(), ...rest];
  let result;
  try {
    result = call(...args);
  } catch (e) {
    result = e.message;
  }
  return `${kind} ${JSON.stringify(args)}: ${result}`;
}).join("\n");
