// Prints the headers with which the providers' own libraries sign a body at a time, by the name of the webhook.
import { execFileSync } from "node:child_process";
import { sign } from "@octokit/webhooks-methods";
import { getHmac } from "@shopify/shopify-api/test-helpers";
import { Webhook as Standard } from "standardwebhooks";
import Stripe from "stripe";
import { Webhook as Svix } from "svix";

const [secret, body, time] = process.argv.slice(2);
const date = new Date(time * 1000);
const slack = "import sys, slack_sdk.signature as s; print(s.SignatureVerifier(sys.argv[1]).generate_signature(body=sys.argv[2], timestamp=sys.argv[3]))";

console.log(JSON.stringify({
  stripe: { "Stripe-Signature": Stripe.webhooks.generateTestHeaderString({ payload: body, secret, timestamp: Number(time) }) },
  github: { "X-Hub-Signature-256": await sign(secret, body), "X-GitHub-Delivery": "github" },
  shopify: { "X-Shopify-Hmac-Sha256": getHmac(body, secret), "X-Shopify-Event-Id": "shopify" },
  slack: {
    "X-Slack-Signature": execFileSync(process.env.PYTHON, ["-c", slack, secret, body, time]).toString().trim(),
    "X-Slack-Request-Timestamp": time,
  },
  standard: { "webhook-id": "standard", "webhook-timestamp": time, "webhook-signature": new Standard(secret).sign("standard", date, body) },
  svix: { "svix-id": "svix", "svix-timestamp": time, "svix-signature": new Svix(secret).sign("svix", date, body) },
}));
