// Registers two accounts, makes them friends and sends a message. Usage: node chat.mts ws://127.0.0.1:5080/tim
import { Client, register } from "@timcluster/client";

const url = process.argv[2] ?? "ws://127.0.0.1:5080/tim";
async function newClient(name: string): Promise<Client> {
  const credentials = { name: `${name}-${Date.now()}`, password: "secret" };
  await register(url, credentials);
  return new Client({ url, credentials });
}
const [alice, bob] = [await newClient("alice"), await newClient("bob")];
const received = new Promise((resolve) => bob.on("message", ({ text }) => resolve(text)));
await Promise.all([alice.connect(), bob.connect()]);

await alice.addFriend(bob.account);
await bob.addFriend(alice.account);
const { mid } = await alice.send({ account: bob.account }, "Hello, Bob");
console.log(`stored as ${mid}, received "${await received}"`);
alice.close();
bob.close();
