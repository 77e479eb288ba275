import { drizzle } from "drizzle-orm/postgres-js";
import { handler } from "./scenario.js";
import { steps } from "./with-drizzle.js";

export default await handler({ ...steps, connect: async () => drizzle("postgres://main") });
