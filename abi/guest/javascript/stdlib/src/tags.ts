// Language tags and options, for all parts of Intl.
import absent from "./absent.js";

/** Throws the error for something that Node's Intl can do, and this one cannot. */
export function lacks(what: string): never {
  throw absent.report(new RangeError(`Intl has no data for ${what} in a handler (see docs/languages/javascript.md)`));
}

/** Returns an option, or its default. It must be one of the allowed values. */
export function option<T>(options: Record<string, unknown>, name: string, allowed: T[], usual?: T): T | undefined {
  const value = options[name];
  if (value === undefined) return usual;
  if (allowed.includes(value as T)) return value as T;
  throw new RangeError(`Value ${value} out of range for Intl option ${name}: use ${allowed.join(", ")}`);
}

const syntax = /^([a-z]{2,3}|[a-z]{5,8})(?:-([a-z]{4}))?(?:-([a-z]{2}|\d{3}))?((?:-[a-z\d]{1,8})*)$/;

export interface Tag {
  language: string;
  script?: string;
  region?: string;
  baseName: string;
  /** Variants and extensions, such as -u-hc-h23. */
  rest: string;
}

export function parseTag(text: unknown): Tag {
  const match = syntax.exec(String(text).toLowerCase());
  if (!match) throw new RangeError(`Incorrect locale information provided: ${text}`);
  const [, language, , , rest] = match;
  const script = match[2] && match[2][0].toUpperCase() + match[2].slice(1);
  const region = match[3]?.toUpperCase();
  return { language, script, region, rest, baseName: [language, script, region].filter(Boolean).join("-") };
}

/** Returns the tags that a caller asks for. The common "default" asks for none. */
export const wanted = (locales: unknown): Tag[] =>
  [locales ?? []].flat().map(parseTag).filter(({ language }) => language !== "default" && language !== "und");

const keywords: Record<string, string> = {
  ca: "calendar", co: "collation", hc: "hourCycle", kf: "caseFirst", kn: "numeric", nu: "numberingSystem",
};

/** Returns the options together with those in a tag's extension. */
export function withKeywords(tag: Tag | undefined, options: Record<string, unknown>): Record<string, unknown> {
  if (!tag?.rest) return options;
  const all = { ...options };
  const unknown = tag.rest.replace(/-(ca|co|hc|kf|kn|nu)\b((?:-\w{3,8})*)/g, (_, key: string, value: string) => {
    all[keywords[key]] ??= key === "kn" ? value !== "-false" : value.slice(1);
    return "";
  });
  return unknown === "-u" ? all : lacks(tag.baseName + tag.rest);
}
