// The build replaces this module if the project has a configuration for Wrangler.

/** @type {Record<string, any>} */
const wrangler = {};
export default wrangler;
