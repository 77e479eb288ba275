import { drizzle } from "drizzle-orm/node-postgres";
import { handler } from "./scenario.js";
import { steps } from "./with-drizzle.js";

export default await handler({
  ...steps,
  async connect() {
    const db = drizzle("postgres://main");
    (await db.$client.connect()).release();
    return db;
  },
});
