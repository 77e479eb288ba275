// guesthand.sql, in the steps of pg.
import { handler } from "./scenario.js";
import { steps } from "./with-pg.js";

export default await handler({
  ...steps,
  connect: async () => ({ query: async (statement, values) => guesthand.sql(statement.text ?? statement, values) }),
});
