// A handler cannot watch files. Frameworks set up a watch at their start, to reload templates or translations. Such a watch
// gets no events, and only a message that needs one is refused.
const { errorFor, mark, servesMessage } = require("../absent.js");

let warned = false;

/** @param {string} name @param {unknown} path @returns {object} */
function watchWithoutEvents(name, path) {
  if (servesMessage()) throw errorFor(name);
  const { EventEmitter } = require("node:events");
  if (!warned) console.warn(`${name} reports no changes of ${path} or of other files: a handler cannot watch files`);
  warned = true;
  const watcher = Object.assign(new EventEmitter(), {
    close: () => void queueMicrotask(() => watcher.emit("close")),
    ref: () => watcher,
    unref: () => watcher,
  });
  return watcher;
}

module.exports = {
  watch: mark(watchWithoutEvents.bind(null, "fs.watch")),
  watchFile: mark(watchWithoutEvents.bind(null, "fs.watchFile")),
  unwatchFile() {}, // there are no events to stop
};
