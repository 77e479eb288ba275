import postgres from "postgres3";
import { handler } from "./scenario.js";
import { steps } from "./with-postgres.js";

export default await handler({ ...steps(postgres), asksAtConnect: true });
