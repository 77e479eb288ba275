// What the adapters use of Node's modules.
declare module "node:events" {
  export class EventEmitter {
    on(event: string, listener: (...args: never[]) => unknown): this;
    emit(event: string, ...args: unknown[]): boolean;
  }
}

declare module "node:async_hooks" {
  export class AsyncLocalStorage<T> {
    getStore(): T | undefined;
    run<R>(store: T, call: () => R): R;
    enterWith(store: T): void;
  }
}
