import mail from "@sendgrid/mail";

mail.setApiKey("SG.made-up");
mail.client.setDefaultRequest("baseUrl", process.env.API);

export default async function (message) {
  await mail.send({ from: "a@example.com", to: "b@example.com", subject: "Your order", text: message.text });
}
