const { memory } = require("../runtime.cjs").host;

// The computer is the handler's instance: one processor, and its own memory.
module.exports = {
  EOL: "\n",
  arch: () => "wasm32",
  platform: () => "linux",
  type: () => "Linux",
  release: () => "",
  hostname: () => "guesthand",
  homedir: () => "/",
  userInfo: () => ({ username: "guesthand", uid: -1, gid: -1, homedir: "/", shell: null }),
  tmpdir: () => "/tmp",
  endianness: () => "LE",
  cpus: () => [{ model: "wasm32", speed: 0, times: { user: 0, nice: 0, sys: 0, idle: 0, irq: 0 } }],
  availableParallelism: () => 1,
  machine: () => "wasm32",
  devNull: "/dev/null",
  totalmem: () => memory(true),
  freemem: () => memory(true) - memory(false),
  uptime: () => performance.now() / 1000,
  networkInterfaces: () => ({}),
};
