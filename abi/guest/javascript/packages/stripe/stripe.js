// A client reports its last request in a header of the next. From a warm image, each message would report a sample's.

import { beforeMessage } from "../../platforms/renew.js";

/** @type {WeakSet<unknown[]>} */
let current = new WeakSet();
beforeMessage(() => {
  current = new WeakSet();
});

/**
 * Returns a client's list of requests, without the requests from the image.
 * @param {unknown[]} requests
 */
export function ofThisMessage(requests) {
  if (!current.has(requests)) {
    requests.length = 0;
    current.add(requests);
  }
  return requests;
}
