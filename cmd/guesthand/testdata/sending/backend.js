// The handler that the three clients try and deploy.
export default async function (message) {
  const count = Number(guesthand.kv.getText("count") ?? 0) + 1;
  guesthand.kv.put("count", String(count));
  console.log(`run ${count}`);
  if (message.text === "ask") {
    guesthand.send({ queue: "q", job: message.job, payload: "later" });
    return (await fetch("https://shop.invalid/orders")).text();
  }
  return `${count} ${guesthand.secret("KEY")} ${guesthand.config("region")}`;
}
