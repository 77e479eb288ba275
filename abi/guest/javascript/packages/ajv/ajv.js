// Ajv checks each schema against the schema of schemas, and compiling that takes longer than most others.
import { prepare } from "../../platforms/prepare.js";

/** @param {{opts: Record<string, any>, defaultMeta(): unknown, getSchema(id: unknown): unknown}} ajv */
export function created(ajv) {
  const { meta, validateSchema, code } = ajv.opts;
  if (meta === true && validateSchema && !code.process) prepare(() => ajv.getSchema(ajv.defaultMeta()), 100);
}
