/** @typedef {AsyncIterable<string | Uint8Array>} Source */

async function blob(/** @type {Source} */ stream) {
  const chunks = [];
  for await (const chunk of stream) chunks.push(chunk);
  return new Blob(chunks);
}

const arrayBuffer = async (/** @type {Source} */ stream) => (await blob(stream)).arrayBuffer();
const buffer = async (/** @type {Source} */ stream) => Buffer.from(await arrayBuffer(stream));
const text = async (/** @type {Source} */ stream) => (await blob(stream)).text();
const json = async (/** @type {Source} */ stream) => JSON.parse(await text(stream));

module.exports = { blob, arrayBuffer, buffer, text, json };
