import { Storage } from "@google-cloud/storage";
import { PassThroughClient } from "google-auth-library";

// With its own authClient, the package looks for no credentials.
const client = new Storage({ projectId: "shop", apiEndpoint: process.env.API, authClient: new PassThroughClient() });

export default async function (message) {
  await client.bucket("orders").file("order").save(message.text, { resumable: false, validation: false });
}
