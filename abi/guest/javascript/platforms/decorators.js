// For a project with emitDecoratorMetadata and no compiler. esbuild emits no types, and an injector would pass undefined. So
// reading the type of a parameter throws, unless a decorator names what to inject. Packages take a property without a type
// for one that needs no conversion and no check, so a decorator of a property throws at once.
import { runtime, unsupported } from "./runtime.js";

/** @type {any} with what reflect-metadata adds */
const reflect = Reflect;
const typesKey = "design:paramtypes";
const [ofMethod, ofProperty] = [1, 2]; // the kinds of decorator, as esbuild numbers them

/** @param {string} what needs the types */
const refusal = (what) =>
  unsupported(`emitDecoratorMetadata, which ${what} needs,`, "install Node.js and the package typescript, and build again");

/**
 * @param {any} target
 * @param {{ parameter?: number }[]} decorators
 * @param {string} [key] the name of a method
 */
function defineTypes(target, decorators, key) {
  /** @type {unknown[]} */
  const types = [];
  const get = refusal(key ? `the method ${String(key)}` : `the constructor of ${target.name}`);
  const length = (key ? Object.getOwnPropertyDescriptor(target, key)?.value : target)?.length ?? 0;
  for (let i = 0; i < length; i++) {
    if (decorators.some((d) => d?.parameter === i)) continue;
    Object.defineProperty(types, i, { get, enumerable: true, configurable: true });
  }
  if (length) reflect.defineMetadata(typesKey, types, target, key);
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
    if (kind === ofMethod && reflect.defineMetadata) defineTypes(target, decorators, key);
    if (kind === ofProperty && reflect.metadata) refusal(`the property ${String(key)}`)();
    const decorated = helper(decorators, target, key, kind);
    if (getsTypes) readTypes(target);
    return decorated;
  },
  /** @type {(helper: Function, parameter: number, decorator: Function) => unknown} */
  __decorateParam: (helper, parameter, decorator) => Object.assign(helper(parameter, decorator), { parameter }),
});
