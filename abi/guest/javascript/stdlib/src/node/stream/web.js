module.exports = { ...require("guesthand:globals/streams"), CompressionStream, DecompressionStream };
