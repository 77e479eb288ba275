// For the patches of packages that keep random numbers.

/**
 * Calls a function before each message that begins with the image.
 * @type {(renew: () => void) => void}
 */
export const beforeMessage = /** @type {any} */ (globalThis).guesthand[Symbol.for("guesthand.runtime")].shared.beforeMessage;
