// --- The views of features ----------------------------------------------------------------

/** @type {Record<string, Function>} */
const featureViews = {};

/**
 * addView makes a view that has the address #/NAME, and a link in the navigation. start.js says how a view is called.
 * @param {string} name
 * @param {string} title
 * @param {Function} draw
 */
function addView(name, title, draw) {
  featureViews[name] = draw;
  document.querySelector('nav a[href="#/send"]')?.before(el('a', {href: '#/' + name}, title));
}
