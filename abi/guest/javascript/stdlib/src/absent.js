const { host } = require("./runtime.cjs");

// The host hears of these, because a job that catches the error has not done a part of its work.
const reported = ["child_process", "dgram"];

// Makes a module whose functions throw an error. Those of a module for promises reject.
module.exports = (module, names) => {
  const absent = (name) =>
    function () {
      const error = new Error(`${module}.${name} is not available in a handler (see docs/packages.md)`);
      error.code = "ERR_FEATURE_UNAVAILABLE_ON_PLATFORM";
      if (reported.includes(module)) host.callStart("run_refused", "address", error.message, 0);
      if (module.endsWith("/promises") && !new.target) return Promise.reject(error);
      throw error;
    };
  return Object.fromEntries(names.map((name) => [name, absent(name)]));
};
