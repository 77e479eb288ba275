module.exports={isatty:()=>!1};
module.exports = Object.assign(require("guesthand:absent")("tty", ["isatty","ReadStream","WriteStream"]), {}, module.exports);
