// Lets an instance wait until NestJS has started. Starts it for a script that only exports its root module, or classes with
// @Processor.
import { frameworks } from "../../platforms/workers.js";

/** @type {(key: string, type: Function) => any} */
const metadata = (key, type) => Reflect.get(Reflect, "getMetadata")(key, type);

/** @param {Function} type */
const isModule = (type) => metadata("imports", type) || metadata("providers", type);
/** @param {Function} type @returns {string | undefined} */
const queueOf = (type) => metadata("bullmq:processor_metadata", type)?.name;

/** Returns the queues that a class serves or injects. @param {Function} type @returns {string[]} */
function queuesOf(type) {
  /** @type {{ param: unknown }[]} */
  const injected = metadata("self:paramtypes", type) ?? [];
  const names = injected.map(({ param }) => /^BullQueue_(.+)/.exec(String(param))?.[1]);
  return [queueOf(type), ...names].filter((name) => name !== undefined);
}

/** Returns the settings of a module for the exported classes, if they can have a Worker. @param {Function[]} types @param {any} bull */
function rootOf(types, bull) {
  if (types.some(isModule)) return { imports: types.filter(isModule) };
  if (!types.some(queueOf)) return undefined;
  const providers = types.filter((type) => queueOf(type) || metadata("__injectable__", type));
  const queues = [...new Set(providers.flatMap(queuesOf))];
  return { providers, imports: [bull.forRoot({}), ...queues.map((name) => bull.registerQueue({ name }))] };
}

const process = Reflect.get(globalThis, "process");

let started = false;
let pending = 0;
/** @type {unknown} */
let failure;

/** Makes a method a part of the instance's start. @param {Record<string, Function>} object @param {string} name */
function watch(object, name) {
  const original = object[name];
  object[name] = async function (/** @type {unknown[]} */ ...args) {
    started = true;
    pending++;
    try {
      return await original.apply(this, args);
    } catch (e) {
      failure = e;
      throw e;
    } finally {
      pending--;
    }
  };
}

function isReady() {
  if (failure) throw failure;
  return pending === 0;
}

/** @param {object} bull BullModule @param {any} core @param {any} common */
export function adopt(bull, { NestFactory, NestApplication }, { Module }) {
  for (const name of ["create", "createMicroservice", "createApplicationContext"]) watch(NestFactory, name);
  watch(NestApplication.prototype, "init");
  // After its shutdown hooks, NestJS sends the signal to itself. The instance is stopping already.
  process.once("SIGTERM", () => { process.kill = () => true; });

  /** @param {object} script */
  async function start(script) {
    const root = !started && rootOf(Object.values(script).filter((value) => typeof value === "function"), bull);
    if (!root) return;
    class ExportedClasses {}
    Module(root)(ExportedClasses);
    const application = await NestFactory.createApplicationContext(ExportedClasses, { abortOnError: false });
    process.once("SIGTERM", () => application.close());
  }
  frameworks.push({ isReady, start: (script) => setImmediate(start, script) }); // the script may be about to start it itself
}
