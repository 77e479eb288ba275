module.exports = Object.assign(require("guesthand:absent")("child_process", ["ChildProcess","exec","execFile","execFileSync","execSync","fork","spawn","spawnSync"]), {}, module.exports);
