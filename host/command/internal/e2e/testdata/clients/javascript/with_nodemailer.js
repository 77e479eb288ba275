import nodemailer from "nodemailer";

const transport = nodemailer.createTransport({ streamTransport: true, buffer: true });

export default async function (message) {
  return (await transport.sendMail({ from: "a@example.com", to: "b@example.com", text: message.text })).messageId;
}
