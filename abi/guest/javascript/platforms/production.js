// For a script that could only be built without its code for development.

const mode = guesthand.config("NODE_ENV") ?? "production";
if (mode !== "production") {
  throw new Error(`NODE_ENV is "${mode}", but this module could only be built for "production"; see the warning of its build`);
}
