// For the preparations of packages. engine/prepare.js has the rules.

const { shared } = Reflect.get(guesthand, Symbol.for("guesthand.runtime"));

/**
 * Runs a step at the end of the start, if there is room for it. During a message it does nothing.
 * @type {(step: () => unknown, ms: number) => void}
 */
export const prepare = shared.prepare;

/**
 * Returns the texts in the author's files that look like one of a kind. Only a step can ask.
 * @param {"zones" | "templates"} kind @returns {string[]}
 */
export const ownTexts = (kind) => shared.ownTexts[kind] ?? [];

/** Estimates the ms that it takes to compile a template. @param {string} text @returns {number} */
export const templateCost = (text) => text.split(/\{[{%]/).length + text.length / 250;
