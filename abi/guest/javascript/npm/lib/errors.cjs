/** @import * as api from "../client" */

class ClientError extends Error {
  name = "ClientError";
  /** @type {api.Sent[]} */
  sent = [];
  added = 0;

  /**
   * @param {api.Code} code
   * @param {string} message
   * @param {{cause: unknown}} [options]
   */
  constructor(code, message, options) {
    super(message, options);
    this.code = code;
    // A logger must not print thousands of messages, or follow their errors back to this one.
    Object.defineProperty(this, "sent", { enumerable: false });
  }
}

/** @type {Record<number, api.Code | undefined>} */
const codeOfStatus = {
  400: "invalid", 401: "unauthorized", 403: "forbidden", 404: "not_found", 409: "conflict", 413: "too_large",
  422: "unsupported", 429: "unavailable",
};

/**
 * @param {unknown} error
 * @param {...api.Code} codes
 */
function hasCode(error, ...codes) {
  return error instanceof ClientError && codes.includes(error.code);
}

module.exports = { ClientError, codeOfStatus, hasCode };
