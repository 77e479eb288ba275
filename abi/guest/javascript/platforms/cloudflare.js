// Takes the place of the module cloudflare:workers.
export { env } from "./bindings.js";
export { waitUntil } from "./worker.js";

export class WorkerEntrypoint {
  /**
   * @param {object} ctx
   * @param {object} env
   */
  constructor(ctx, env) {
    this.ctx = ctx;
    this.env = env;
  }
}
