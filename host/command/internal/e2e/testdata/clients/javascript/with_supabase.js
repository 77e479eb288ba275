import { createClient } from "@supabase/supabase-js";

const client = createClient(process.env.API, "made.up.key");

export default async function (message) {
  await client.from("list").insert({ name: message.text }).throwOnError();
}
