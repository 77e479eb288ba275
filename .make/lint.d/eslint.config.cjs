// .make/lint runs eslint from the root, with its packages in NODE_PATH.
const { readFileSync } = require("node:fs");
const js = require("@eslint/js");
const globals = require("globals");
const typescript = require("typescript-eslint");

// A handler has the globals that its SDK declares.
const declared = readFileSync("abi/guest/javascript/guesthand.d.ts", "utf8").matchAll(/^declare \w+ (\w+)/gm);
const handler = Object.fromEntries(Array.from(declared, (match) => [match[1], "readonly"]));

module.exports = [
  js.configs.recommended,
  // A test may be a handler or a script for Node. For source, tsc knows which globals exist where it runs.
  { languageOptions: { globals: { ...globals.node, ...handler } } },
  ...typescript.configs.recommended.map((config) => ({ ...config, files: ["**/*.ts"] })),
  {
    // The page's files become one script, so they use each other's names.
    files: ["host/admin/page/*.js"],
    languageOptions: { sourceType: "script" },
    rules: { "no-undef": "off", "no-unused-vars": ["error", { vars: "local" }] },
  },
];
