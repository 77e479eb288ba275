// The handler that the three clients try and deploy.
export default async function (message) {
  if (message.text === "fail") throw new Error("out of tea");
  if (message.text === "fill") {
    for (let i = 0; i <= 1000; i++) guesthand.kv.put(`a b&${i}`, ""); // more than one page
    guesthand.kv.put(new Uint8Array([0xff, 1]), new Uint8Array([0xfe, 2]));
    return "";
  }
  const count = Number(guesthand.kv.getText("count") ?? 0) + 1;
  guesthand.kv.put("count", String(count));
  console.log(`run ${count}`);
  if (message.text === "ask") {
    guesthand.send({ queue: "q", job: message.job, payload: "later" });
    return (await fetch("https://shop.invalid/orders")).text();
  }
  return `${count} ${guesthand.secret("KEY")} ${guesthand.config("region")}`;
}
