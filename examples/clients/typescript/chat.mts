// Two new accounts exchange a file and a reaction. Usage: node chat.mts ws://127.0.0.1:5080/tim
import { Client, register } from "@timcluster/client";

const url = process.argv[2] ?? "ws://127.0.0.1:5080/tim";
async function logIn(name: string): Promise<Client> {
  const credentials = { name: `${name}-${Date.now()}`, password: "my-secret" };
  await register(url, credentials);
  const client = new Client({ url, credentials, sync: true });
  return client.connect().then(() => client);
}
const [alice, bob] = [await logIn("alice"), await logIn("bob")];
const [toAlice, toBob] = [{ account: alice.account }, { account: bob.account }];
await alice.addFriend(bob.account).then(() => bob.addFriend(alice.account));
const attachment = await alice.upload(toBob, new Blob(["milk"]), { name: "list.txt" });
const { mid } = await alice.send(toBob, { text: "Hello, Bob", attachment });
await bob.syncConversations();
for (const { unread, preview } of bob.conversations) console.log(`${unread} unread: ${preview?.text}`);
console.log(`file: ${new TextDecoder().decode(await bob.download(toAlice, mid))}`);
await bob.react(toAlice, mid, "👍");
for (const client of [alice, bob]) client.close();
