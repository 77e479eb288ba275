import postgres from "postgres";
import { handler } from "./scenario.js";
import { steps } from "./with-postgres.js";

export default await handler(steps(postgres));
