import { ChatPromptTemplate } from "@langchain/core/prompts";

const prompt = ChatPromptTemplate.fromMessages([["user", "Describe {name}"]]);

export default async function (message) {
  return String(await prompt.invoke({ name: message.text }));
}
