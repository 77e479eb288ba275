// Runs one file of test262, and returns "ok" or what went wrong.
const evaluate = eval;
evaluate(guesthand.config("harness"));
globalThis.reportCompare = () => {}; // Mozilla's copy ends each test with this call
globalThis.$262 = { detachArrayBuffer: (buffer) => buffer.detached || buffer.transfer() };
process.on("unhandledRejection", () => {});

export default (message) =>
  new Promise((resolve) => {
    const { helpers, source, flags } = message.json();
    const expected = flags.split("error:")[1]?.split(" ")[0];
    globalThis.$DONE = (error) => resolve(error ? `${error}` : "ok");
    evaluate(helpers.replaceAll("\nconst ", "\nvar ")); // a const would end with the eval
    try {
      evaluate(source);
    } catch (e) {
      return resolve(expected && e?.constructor?.name === expected ? "ok" : `${e}`);
    }
    if (expected) resolve(`no ${expected}`);
    else if (!flags.includes("async")) resolve("ok");
  });
