import axios from "axios";
import fetch from "node-fetch";

export default async function () {
  const url = process.env.URL;
  const posted = await axios.post(url, { a: 1 }, { params: { q: "ä b" } });
  const bytes = await axios.get(url, { responseType: "arraybuffer" });
  const fetched = await fetch(url);
  return [
    `axios: ${posted.status} ${posted.data.asked}`,
    `a Buffer: ${Buffer.isBuffer(bytes.data)}`,
    `missing: ${await axios.get(url + "/missing").catch((e) => e.code)}`,
    `node-fetch: ${typeof fetched.body.pipe} ${await fetched.text()}`,
  ].join("\n");
}
