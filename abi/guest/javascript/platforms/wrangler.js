// The build replaces this module with the project's configuration for Wrangler.

/** @type {Record<string, any>} */
const wrangler = {};
export default wrangler;
