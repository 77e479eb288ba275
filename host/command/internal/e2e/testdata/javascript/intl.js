// Compares Intl with what Node.js 20 returns. TestWebAPI runs it.
const failures = [];
let checks = 0;
function equal(got, want) {
  checks++;
  if (got !== want) failures.push(`got ${JSON.stringify(got)}, want ${JSON.stringify(want)}`);
}

const format = (options, time) => new Intl.DateTimeFormat("en-US", options).format(new Date(time));
const date = (options, want) => equal(format(options, "2026-07-02T13:04:05.678Z"), want);
const clock = (timeZone, time, want) => equal(format({ timeZone, hour: "numeric", minute: "numeric" }, time), want);
const number = (options, value, want) => equal(new Intl.NumberFormat("en-US", options).format(value), want);

export default function () {
  date({}, "7/2/2026");
  date(
    { timeZone: "Europe/Berlin", dateStyle: "full", timeStyle: "long" },
    "Thursday, July 2, 2026 at 3:04:05 PM GMT+2",
  );
  date({ dateStyle: "medium", timeStyle: "short", timeZone: "America/New_York" }, "Jul 2, 2026, 9:04 AM");
  date({ timeStyle: "medium", timeZone: "Asia/Kolkata" }, "6:34:05 PM");
  date({ year: "numeric", month: "long" }, "July 2026");
  date({ weekday: "short", month: "short", day: "numeric", year: "numeric" }, "Thu, Jul 2, 2026");
  date({ hour: "2-digit", minute: "2-digit", hour12: false }, "13:04");
  date(
    {
      hour12: false,
      timeZone: "America/New_York",
      year: "numeric",
      month: "2-digit",
      day: "2-digit",
      hour: "2-digit",
      minute: "2-digit",
      era: "short",
    },
    "07/02/2026 AD, 09:04",
  );
  date({ timeZone: "Europe/Berlin", timeZoneName: "longOffset" }, "7/2/2026, GMT+02:00");
  date({ second: "numeric", fractionalSecondDigits: 3 }, "5.678");
  clock("Europe/London", "1971-01-03T05:00:00Z", "6:00 AM");
  clock("America/Sao_Paulo", "1999-01-03T05:00:00Z", "3:00 AM");
  clock("America/Sao_Paulo", "2045-01-03T05:00:00Z", "2:00 AM");
  clock("Australia/Lord_Howe", "2045-07-03T05:00:00Z", "3:30 PM");
  clock("America/St_Johns", "2024-01-03T05:00:00Z", "1:30 AM");
  number({}, 1234.5678, "1,234.568");
  number({ style: "currency", currency: "USD" }, 1.005, "$1.01");
  number({ style: "currency", currency: "EUR", currencySign: "accounting" }, -1234.5, "(€1,234.50)");
  number({ style: "currency", currency: "JPY" }, 1234.5, "¥1,235");
  number({ style: "currency", currency: "CHF" }, 12, "CHF 12.00");
  number({ style: "percent" }, 0.256, "26%");
  number({ notation: "compact" }, 1234, "1.2K");
  number({ notation: "compact" }, 999999, "1M");
  number({ minimumFractionDigits: 2 }, 12345, "12,345.00");
  number({ maximumSignificantDigits: 3 }, 12345, "12,300");
  number({ signDisplay: "always" }, 1, "+1");
  number({ style: "unit", unit: "kilometer" }, 5, "5 km");
  number({ useGrouping: false }, 1000000, "1000000");
  equal([1, 2, 1.5].map((n) => new Intl.PluralRules("en").select(n)).join(), "one,other,other");
  equal(
    [1, 2, 3, 11, 21].map((n) => new Intl.PluralRules("en", { type: "ordinal" }).select(n)).join(),
    "one,two,few,other,one",
  );
  equal(new Intl.RelativeTimeFormat("en", { numeric: "auto" }).format(-1, "day"), "yesterday");
  equal(new Intl.RelativeTimeFormat("en").format(3, "weeks"), "in 3 weeks");
  equal(new Intl.ListFormat("en").format(["a", "b", "c"]), "a, b, and c");
  equal(
    ["b", "a", "B", "A", "ä", "z", "a10", "a2", "é", "e"]
      .sort(new Intl.Collator("en", { numeric: true }).compare)
      .join(),
    "a,A,ä,a2,a10,b,B,e,é,z",
  );
  equal("a".localeCompare("A", undefined, { sensitivity: "base" }), 0);
  equal([...new Intl.Segmenter("en").segment("a👩‍👩‍👧🇩🇪x")].length, 4);
  equal((1234.5).toLocaleString(), "1,234.5");
  equal(new Date(0).toLocaleDateString("en-US", { timeZone: "Asia/Tokyo" }), "1/1/1970");
  let error;
  try {
    new Intl.NumberFormat("th");
  } catch (e) {
    error = e.message;
  }
  equal(error, "Intl has no data for th in a handler (see docs/languages/javascript.md)");
  equal(new Intl.DateTimeFormat().resolvedOptions().timeZone, "UTC");
  if (failures.length) throw guesthand.permanent(failures.join("\n"));
  return `${checks} checks`;
}
