import Ajv from "ajv";

const validate = new Ajv().compile({ type: "object", properties: { name: { type: "string" } } });

export default async function (message) {
  return validate({ name: message.text });
}
