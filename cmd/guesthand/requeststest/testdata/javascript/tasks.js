// The tasks of main_test.go. send takes a method, a URL, headers and a body, and returns status, length and body.
async function text(body) {
  let all = "";
  for await (const chunk of body ?? []) all += String.fromCharCode(...chunk);
  return all;
}

export async function perform(send, task) {
  const from = await send(task.method, task.url, task.headers ?? {}, task.body || undefined);
  if (task.do === "ask") return `${from.status}|${from.length ?? ""}|${await text(from.body)}`;
  if (task.do === "copy") {
    const to = await send("PUT", task.to, from.length ? { "Content-Length": from.length } : {}, from.body);
    return `${to.status}|${await text(to.body)}`;
  }
  let heard = "";
  for await (const chunk of from.body) {
    heard += await text([chunk]);
    if (task.do === "leave") break;
    await text((await send("GET", task.to, {})).body);
  }
  return task.do === "leave" ? text((await send("GET", task.to, {})).body) : heard;
}
