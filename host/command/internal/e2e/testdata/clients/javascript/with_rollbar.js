import Rollbar from "rollbar";

const client = new Rollbar({ accessToken: "made-up", endpoint: process.env.API });

export default async function (message) {
  await new Promise((done) => client.info(message.text, done));
}
