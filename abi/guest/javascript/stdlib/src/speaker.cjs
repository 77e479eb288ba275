// In a worker instance, a connection outlasts the message that has made it. So what follows from an answer belongs to
// whoever has written last: to a message, or to background work.
const { shared } = require("./runtime.cjs");

class Speaker {
  #owner = shared.worker?.owner();

  /** Notes that the running code writes. @returns {void} */
  speaks() {
    this.#owner = shared.worker?.owner();
  }

  /** Returns a function that makes a call for the latest writer. @param {() => void} call @returns {() => void} */
  follow(call) {
    return shared.worker ? () => shared.worker.as(this.#owner, call) : call;
  }
}

module.exports = { Speaker };
