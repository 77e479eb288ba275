// Offsets of time zones. zones.json comes from intl.mjs.
import { names as englishNames, zones } from "./data/zones.json";
import runtime from "./runtime.cjs";

export { englishNames };

const names = new Map(Object.keys(zones).map((name) => [name.toLowerCase(), name]));
const unpacked = new Map();

// A zone is "NAME,OFFSET ...|INDEX ...|SECONDS ...": its kinds of time, which of them follow each other, and for each
// change the time since the last but one, or since 1970. D marks days. "=NAME" is another zone's data.
function unpack(name) {
  const text = zones[name];
  if (text.startsWith("=")) return unpack(text.slice(1));
  if (unpacked.has(name)) return unpacked.get(name);
  const [kinds, indices, changes] = text.split("|");
  const zone = {
    kinds: kinds.split(" ").map((kind) => kind.split(",").map(Number)).map(([name, offset]) => ({ name, offset })),
    indices: Array.from(indices, (digit) => parseInt(digit, 36)),
    changes: [],
  };
  for (const step of changes ? changes.split(" ") : []) {
    const seconds = step[0] === "D" ? parseInt(step.slice(1), 36) * 86400 : parseInt(step, 36);
    zone.changes.push((zone.changes.at(-2) ?? 0) + seconds * 1000);
  }
  unpacked.set(name, zone);
  return zone;
}

export function canonicalZone(name) {
  const offset = /^([+-])(\d\d)(?::?(\d\d))?$/.exec(name);
  if (offset) return `${offset[1]}${offset[2]}:${offset[3] || "00"}`;
  const known = names.get(String(name).toLowerCase());
  if (!known) throw new RangeError(`Invalid time zone specified: ${name}`);
  return known;
}

const { prepare, ownTexts } = runtime.shared;
prepare(() => {
  for (const name of [localZone, ...(ownTexts.zones ?? [])]) if (Object.hasOwn(zones, name)) unpack(name);
}, 10);

const rulesSince = Date.UTC(2036, 0); // a zone that still changes later follows a rule
const end = Date.UTC(2038, 0); // of the data

// Returns the same time in the last year of the data whose dates from March on fall on the same weekdays.
function withinData(time) {
  const weekday = (year) => new Date(Date.UTC(year, 2)).getUTCDay();
  const date = new Date(time);
  let year = 2037;
  while (weekday(year) !== weekday(date.getUTCFullYear())) year--;
  return date.setUTCFullYear(year);
}

// Returns the offset in seconds east of Greenwich, and the number of its name, or 0.
export function zoneAt(name, time) {
  const fixed = /^([+-])(\d\d):(\d\d)$/.exec(name);
  if (fixed) return { offset: (fixed[1] === "-" ? -60 : 60) * (Number(fixed[2]) * 60 + Number(fixed[3])), name: 0 };
  const { kinds, indices, changes } = unpack(name);
  if (time >= end && time <= 8.64e15 && changes.at(-1) > rulesSince) time = withinData(time);
  let low = 0;
  for (let high = changes.length; low < high; ) {
    const middle = (low + high) >> 1;
    if (changes[middle] <= time) low = middle + 1;
    else high = middle;
  }
  const kind = kinds[indices[low]];
  const nameless = time < 0 && changes.length && !/^(British|Irish)/.test(englishNames[kind.name]); // as in CLDR
  return nameless ? { ...kind, name: 0 } : kind;
}

export const zoneNames = () => Object.keys(zones).filter((name) => name.includes("/")).sort();

export let localZone = "UTC";

// Sets the zone of Date and Intl, from the variable TZ.
export function setLocalZone(name) {
  localZone = canonicalZone(name.replace(/^:/, "") || "UTC");
  const offset = (time) => zoneAt(localZone, time).offset * 1000;
  runtime.host.setZone((time, local) => {
    if (!local) return -offset(time) / 60000;
    // A local time that is skipped or repeated has the offset from before the change.
    const [before, after] = [offset(time - 86400000), offset(time + 86400000)];
    return -(offset(time - before) !== before && offset(time - after) === after ? after : before) / 60000;
  });
}
