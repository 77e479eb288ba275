// Defines global names like those of a browser: they do not show up when the global object is listed.
export function install(values) {
  for (const [name, value] of Object.entries(values)) {
    Object.defineProperty(globalThis, name, { value, configurable: true, writable: true });
  }
}
