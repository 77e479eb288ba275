export * from "./testing.js"; // for an import by path, which needs no npm install
