module.exports = { ...require("guesthand:globals/streams") };
