// For a project with emitDecoratorMetadata and no compiler. esbuild emits no types, and an injector would pass undefined. So
// reading the type of a constructor's parameter throws, unless a decorator names what to inject.
import { runtime, unsupported } from "./runtime.js";

/** @type {any} with what reflect-metadata adds */
const reflect = Reflect;
const typesKey = "design:paramtypes";

/**
 * @param {Function} target
 * @param {{ parameter?: number }[]} decorators
 */
function defineTypes(target, decorators) {
  /** @type {unknown[]} */
  const types = [];
  const get = unsupported(`emitDecoratorMetadata, which the constructor of ${target.name} needs,`,
    "install Node.js and the package typescript, and build again");
  for (let i = 0; i < target.length; i++) {
    if (decorators.some((d) => d?.parameter === i)) continue;
    Object.defineProperty(types, i, { get, enumerable: true, configurable: true });
  }
  if (target.length) reflect.defineMetadata(typesKey, types, target);
}

/**
 * NestJS will read the types of a module's classes. To do so at the start lets the build fail, and not each message.
 * @param {Function} module
 */
function readTypes(module) {
  for (const provider of ["providers", "controllers"].flatMap((key) => reflect.getOwnMetadata(key, module) ?? [])) {
    const made = provider?.useClass ?? provider;
    if (typeof made === "function") Array.from(reflect.getMetadata(typesKey, made) ?? []);
  }
}

// decorators.go sends the calls of esbuild's helpers here.
Object.assign(runtime, {
  /** @type {(helper: Function, decorators: object[], target: Function, key?: string, kind?: number) => unknown} */
  __decorateClass(helper, decorators, target, key, kind) {
    const getsTypes = !kind && reflect.defineMetadata;
    if (getsTypes) defineTypes(target, decorators);
    const decorated = helper(decorators, target, key, kind);
    if (getsTypes) readTypes(target);
    return decorated;
  },
  /** @type {(helper: Function, parameter: number, decorator: Function) => unknown} */
  __decorateParam: (helper, parameter, decorator) => Object.assign(helper(parameter, decorator), { parameter }),
});
