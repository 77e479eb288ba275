// Prisma's engine is machine code. Its enums, Decimal and Accelerate need no engine, so only the queries are refused.
import { runtime, unsupported } from "../../platforms/runtime.js";

const refuse = unsupported("Prisma's native engine", "use its driver adapter, as build says (docs/handlers/postgresql.md#prisma)", "fatal");

/** The engine in WebAssembly never clears its timers. @param {Function} call @param {number} ms */
export const setLimit = (call, ms) => Reflect.get(runtime, "shared").loop.setLimit(call, ms);

/** @param {{ getPrismaClient?: (config: object) => { prototype: Record<string, Function> } }} prisma its runtime */
export function withoutEngine(prisma) {
  const make = prisma.getPrismaClient;
  if (!make) return prisma;
  return {
    ...prisma,
    /** @param {object} config */
    getPrismaClient(config) {
      const Client = make(config);
      for (const name of ["_request", "$connect", "$transaction"]) {
        const original = Client.prototype[name];
        Client.prototype[name] = function (/** @type {unknown[]} */ ...args) {
          return this._engine?.name === "DataProxyEngine" ? original.apply(this, args) : Promise.resolve().then(refuse);
        };
      }
      return Client;
    },
  };
}
