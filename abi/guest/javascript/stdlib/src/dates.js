// In a pattern, % and a letter stand for a field. A capital letter means two digits, and a number after the letter
// selects a list of names.
import { dateFields, letters, timeFields } from "./data/fields.json";
import { Formatter, dataOf, join } from "./locale.js";
import { lacks, option } from "./tags.ts";
import { canonicalZone, englishNames, localZone, zoneAt } from "./zones.js";

const types = Object.fromEntries(Object.entries(letters).map(([type, letter]) => [letter, type]));
types.f = "fractionalSecond";
const styles = ["full", "long", "medium", "short"];
const styleFields = { hourCycle: timeFields.hourCycle, dateStyle: styles, timeStyle: styles };
const weekdayFields = { weekday: dateFields.weekday, ...timeFields, timeZoneName: [] };
const allowed = Object.entries({
  ...dateFields, ...timeFields, ...styleFields,
  era: dateFields.weekday, hourCycle: ["h11", "h12", "h23", "h24"], fractionalSecondDigits: [1, 2, 3],
});

const pad = (value, digits = 2) => String(value).padStart(digits, "0");

// Returns the pattern for some options. A list begins with a letter for each choice of them.
function choose(list, fields, options) {
  let index = 0;
  for (const name in fields) index = index * (fields[name].length + 1) + fields[name].indexOf(options[name]) + 1;
  return list[list[0].charCodeAt(index) - 39];
}

export class DateTimeFormat extends Formatter {
  #data = dataOf("dates", this.key);
  #pattern; // texts and fields in turn
  constructor(locales, options) {
    super(locales, options);
    const { calendar = "gregory", timeZone, hour12, dayPeriod, timeZoneName } = this.given;
    if (calendar !== "gregory" && calendar !== "iso8601") lacks(`the calendar ${calendar}`);
    if (dayPeriod) lacks("the option dayPeriod");
    if (timeZoneName?.endsWith("Generic")) lacks(`the timeZoneName ${timeZoneName}`);
    const o = { calendar, numberingSystem: "latn", timeZone: canonicalZone(timeZone ?? localZone) };
    for (const [name, values] of allowed) o[name] = option(this.given, name, values);
    if (hour12 !== undefined) o.hourCycle = !hour12 ? "h23" : this.key === "ja" ? "h11" : "h12";
    this.#pattern = this.#find(o).split(/%([a-z]\d*)/i);
    o.hourCycle = o.hour || o.timeStyle ? (o.hourCycle ?? this.#data.cycle) : undefined;
    o.hour12 = o.hourCycle && o.hourCycle < "h2";
    this.options = o;
    this.format = (date) => join(this.formatToParts(date));
  }

  // Returns the pattern. Without any field, it adds those of a date to the options.
  #find(options) {
    const { dates, eras, times, glue, weekdays, styles } = this.#data;
    const o = { ...options, hourCycle: { h11: "h12", h24: "h23" }[options.hourCycle] ?? options.hourCycle };
    const hasDay = o.year || o.month || o.day;
    const hasTime = o.hour || o.minute || o.second;
    const any = hasDay || hasTime || o.weekday || o.fractionalSecondDigits;
    if (o.dateStyle || o.timeStyle) {
      if (any || o.era || o.timeZoneName) throw new TypeError("dateStyle and timeStyle cannot be used with single fields");
      return choose(styles, styleFields, o);
    }
    if (!any) return this.#find(Object.assign(options, { year: "numeric", month: "numeric", day: "numeric" }));
    if (!hasDay && !o.timeZoneName && !o.fractionalSecondDigits && !o.era) return choose(weekdays, weekdayFields, o);
    let time = hasTime ? choose(times, timeFields, o) : o.timeZoneName && "%z";
    if (o.fractionalSecondDigits) {
      if (!o.second) lacks("fractionalSecondDigits without second");
      time = time.replace(/%s/i, `$&${dataOf("numbers", this.key).decimal[4]}%f`);
    }
    if (o.era && !(eras[o.era] && o.year)) this.lacks(o.year ? "the option era" : "era without year");
    if (!hasDay && !o.weekday) return time;
    const date = choose(o.era ? eras[o.era] : dates, dateFields, o);
    if (!time) return date;
    const length = o.month === "long" ? (o.weekday ? 0 : 1) : o.month === "short" ? 2 : 3;
    const both = glue[length];
    return both.includes(">") ? both.replace("<", date).replace(">", time) : this.lacks("these fields of date and time");
  }

  formatToParts(input = Date.now()) {
    const time = new Date(Number(input)).getTime();
    if (Number.isNaN(time)) throw new RangeError("Invalid time value");
    const zone = zoneAt(this.options.timeZone, time);
    const local = new Date(time + zone.offset * 1000);
    const parts = this.#pattern.map((text, i) => {
      if (i % 2 === 0) return { type: "literal", value: text };
      const type = types[text[0].toLowerCase()];
      const value = this.#field(type, local, zone);
      if (text.length > 1) return { type, value: this.#data.names[text.slice(1)].split("|")[value - (type === "month")] };
      return { type, value: text < "a" ? pad(value % 100) : String(value) };
    });
    return parts.filter(({ value }) => value);
  }

  formatRange() {
    lacks("formatRange");
  }

  #field(type, local, zone) {
    const [year, hours] = [local.getUTCFullYear(), local.getUTCHours()];
    const { hourCycle, fractionalSecondDigits, timeZoneName, timeStyle } = this.options;
    switch (type) {
      case "era": return year > 0 ? 1 : 0;
      case "year": return year > 0 ? year : 1 - year;
      case "month": return local.getUTCMonth() + 1;
      case "day": return local.getUTCDate();
      case "weekday": return local.getUTCDay();
      case "dayPeriod": return hours < 12 ? 0 : 1;
      case "hour": return { h12: hours % 12 || 12, h11: hours % 12, h24: hours || 24 }[hourCycle] ?? hours;
      case "minute": return local.getUTCMinutes();
      case "second": return local.getUTCSeconds();
      case "fractionalSecond": return pad(local.getUTCMilliseconds(), 3).slice(0, fractionalSecondDigits);
    }
    return this.#zoneName(zone, timeZoneName ?? (timeStyle === "full" ? "long" : "short"));
  }

  #zoneName({ name, offset }, style) {
    const data = dataOf("zones", this.key);
    if (style === "short" && data.short[name]) return data.short[name];
    if (style === "long" && name) {
      return data.long[name] ?? (this.key.startsWith("en") ? englishNames[name] : this.lacks(englishNames[name]));
    }
    const long = style.startsWith("long");
    const all = Math.abs(offset);
    const [hours, minutes, seconds] = [Math.floor(all / 3600), Math.floor(all / 60) % 60, all % 60];
    const rest = seconds ? [minutes, seconds] : minutes || long ? [minutes] : [];
    return data[long ? "longOffset" : "shortOffset"][Math.sign(offset) + 1].replace(/(0?9)(\D)30/, (_, nine, colon) =>
      [pad(hours, nine.length), ...rest.map((n) => pad(n))].join(colon));
  }
}
