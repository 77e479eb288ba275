// Correct with and without @types/node.
import { permanent } from "guesthand";

const accepted = (): Response => new Response(null, { status: 202 });

export default async function (message: guesthand.Message): Promise<unknown> {
  const timer: ReturnType<typeof setTimeout> = setTimeout(() => console.log(process.env.NAME), 1);
  clearTimeout(timer);
  const init: RequestInit = { headers: new Headers({ a: Buffer.from(message.bytes).toString("hex") }), signal: AbortSignal.timeout(5) };
  const response = await fetch(new Request(new URL("https://shop.invalid"), init));
  await fetch(response.url, { method: "POST", body: { id: crypto.randomUUID() } });
  if (!response.ok) throw permanent(new TextDecoder().decode(await response.arrayBuffer()));
  // @ts-expect-error: the types are not any
  response.chek();
  return (await response.check().json()).price ?? accepted().check();
}
