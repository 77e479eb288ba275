// Runs one file of the Web Platform Tests, and returns "ok" or what went wrong.
/* global add_completion_callback, done */
const evaluate = eval;
const no = () => false;
Object.assign(globalThis, { self: globalThis, location: { search: "" }, GLOBAL: { isWindow: no, isShadowRealm: no } });
process.on("unhandledRejection", no);

export default (message) =>
  new Promise((resolve) => {
    const { helpers, source, resources } = message.json();
    globalThis.fetch = async (url) => new Response(resources[url.split("/").pop()]);
    evaluate(guesthand.config("harness"));
    add_completion_callback((tests, harness) => {
      const failed = tests.filter((test) => test.status !== 0);
      if (failed.length) resolve(`${failed.length} of ${tests.length} fail\n${failed[0].name}: ${failed[0].message}`);
      else resolve(harness.status === 0 ? "ok" : `the harness fails\n${harness.message}`);
    });
    evaluate(`${helpers}\n${source}`);
    if (!source.includes("single_test")) done();
  });
