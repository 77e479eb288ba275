import { BlobServiceClient } from "@azure/storage-blob";

const client = new BlobServiceClient(`${process.env.API}/account`);

export default async function (message) {
  await client.getContainerClient("created").getBlockBlobClient("order").upload(message.text, message.text.length);
}
