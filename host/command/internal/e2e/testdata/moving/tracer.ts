// Tracing is on, as in a function that keeps Powertools' defaults.
import { Tracer } from "@aws-lambda-powertools/tracer";
import { createNamespace } from "cls-hooked";

const tracer = new Tracer({ serviceName: "shop" });
const session = createNamespace("session");

const remember = (value: string) => session.runPromise(async () => {
  session.set("value", value);
  await new Promise((resolve) => setTimeout(resolve, 1));
  return session.get("value");
});

export const handler = async () => {
  const work = tracer.getSegment()!.addNewSubsegment("work");
  tracer.setSegment(work);
  tracer.putAnnotation("n", 1);
  const values = await Promise.all([remember("a"), remember("b")]);
  const name = tracer.getSegment()!.name;
  work.close();
  return [name, ...values, session.get("value")];
};
