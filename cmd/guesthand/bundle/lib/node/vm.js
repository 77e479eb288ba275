module.exports={runInThisContext:code=>(0,eval)(code)};
module.exports = Object.assign(require("guesthand:absent")("vm", ["Script","createContext","createScript","runInContext","runInNewContext","runInThisContext","isContext","compileFunction","measureMemory"]), {"constants":{}}, module.exports);
