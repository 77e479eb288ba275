// Nodemailer looks at each byte of a mail for wrong line ends and for dots that begin a line. Base64 has none.

export const stride = 4096;
const irregular = /\r[^\n]|\n(?:\.|(?<=[^\r]\n))/;

/**
 * Returns the next byte after an index that Nodemailer must look at. The index is a multiple of stride.
 * @param {Buffer} chunk @param {number} at @returns {number}
 */
export const next = (chunk, at) => at + (irregular.test(chunk.toString("latin1", at, at + stride)) ? 1 : stride);
