import { Octokit } from "@octokit/rest";

const client = new Octokit({ auth: "made-up", baseUrl: process.env.API });

export default async function (message) {
  await client.issues.create({ owner: "shop", repo: "orders", title: message.text });
}
