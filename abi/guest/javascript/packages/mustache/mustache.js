// Mustache remembers each template that it has parsed.
import { ownTexts, prepare, templateCost } from "../../platforms/prepare.js";

/** @param {{templateCache: unknown, parse(text: string): unknown}} writer */
export function created(writer) {
  const own = writer.templateCache;
  prepare(() => {
    if (writer.templateCache !== own) return;
    for (const text of ownTexts("templates")) prepare(() => writer.parse(text), templateCost(text));
  }, 0);
}
