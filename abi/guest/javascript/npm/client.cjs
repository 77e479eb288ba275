const { Client } = require("./lib/client.cjs");
const { ClientError } = require("./lib/errors.cjs");
const { FakeClient } = require("./lib/fake.cjs");

module.exports = { Client, ClientError, FakeClient };
