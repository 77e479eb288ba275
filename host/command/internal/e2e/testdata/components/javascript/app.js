// A wasi:http/incoming-handler for jco. The body is the URL of the tests' web server, or the status to answer with.
async function answer(request) {
  const text = await request.text();
  if (!text.startsWith("http:")) {
    return new Response("as asked", { status: Number(text) });
  }
  const echo = await fetch(text + "/echo", { method: "POST", headers: { "X-Note": "one" }, body: "Grüße" });
  const lines = [`echo: ${echo.status} ${echo.headers.get("X-Note")} ${await echo.text()}`];
  const meet = async () => {
    const met = await fetch(text + "/meet", { method: "POST", body: new Uint8Array(100000) });
    return (await met.arrayBuffer()).byteLength;
  };
  lines.push(`parallel: ${await Promise.all([meet(), meet(), meet()])}`);
  await new Promise((resolve) => setTimeout(resolve, 10));
  return new Response(lines.join("\n"));
}

globalThis.addEventListener("fetch", (event) => event.respondWith(answer(event.request)));
