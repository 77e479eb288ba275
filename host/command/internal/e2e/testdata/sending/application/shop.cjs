// An Express route that sends, and one request to it.
const express = require("express");
const { Client } = require("guesthand/client");

const jobs = new Client();
const app = express();

app.get("/greet/:name", async (request, response) => {
  const sent = await jobs.send("q", "echo", `Hello, ${request.params.name}`);
  response.send((await jobs.wait(sent)).text);
});

const server = app.listen(0, "127.0.0.1", async () => {
  const response = await fetch(`http://127.0.0.1:${server.address().port}/greet/Ada`);
  console.log(await response.text());
  server.close();
});
