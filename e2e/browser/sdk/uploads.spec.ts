import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { type AddressInfo, connect, createServer } from "node:net";
import { Client } from "../../../node/clients/typescript/src/index.ts";
import { expect } from "../support/fixtures.ts";
import { befriend, memoryStore, NodeWebSocket, test } from "./steps.ts";

const config = "[sessions]\nlogin_interval_seconds = 0\nper_account_max = 4\n";
test.use({ clusterOptions: { config, attachments: true } });

/** Forwards connections, and breaks each one after `limit` bytes from its client. */
async function unreliableProxy(port: number, limit: number) {
  const seen = { breaks: 0 };
  const server = createServer((client) => {
    const node = connect(port, "127.0.0.1");
    let left = limit;
    client.on("data", (data: Buffer) => {
      node.write(data.subarray(0, left));
      left -= data.length;
      if (left > 0) return;
      seen.breaks++;
      client.destroy();
    });
    client.on("close", () => node.end()).on("error", () => {});
    node.on("error", () => client.destroy()).pipe(client);
  });
  await once(server.listen(0, "127.0.0.1").unref(), "listening");
  return { seen, url: `ws://127.0.0.1:${(server.address() as AddressInfo).port}/tim` };
}

test("an encrypted upload resumes after broken connections, and a tus client can upload a plain one", async ({
  logIn,
}) => {
  const bob = await logIn("bob", undefined, { device: { id: "phone" }, encryption: memoryStore() });
  const { seen, url } = await unreliableProxy(Number(new URL(bob.url).port), 300_000);
  await (await logIn("alice")).close();
  const alice = new Client({
    url,
    credentials: { name: "alice", password: "secret" },
    device: { id: "laptop" },
    encryption: memoryStore(),
    WebSocket: NodeWebSocket,
  });
  await alice.connect();
  await befriend(alice, bob);
  for (const { encryption } of [alice, bob]) await encryption.create(await encryption.generateRecoveryKey(), "test");
  const [toBob, content] = [{ account: bob.account }, randomBytes(800_000)];
  await alice.encryption.enable(toBob);

  const { mid } = await alice.send(toBob, { attachment: await alice.upload(toBob, content) });
  expect(seen.breaks).toBeGreaterThanOrEqual(2);
  expect(content.equals(await bob.download({ account: alice.account }, mid))).toBe(true);
  await expect(alice.uploadUrl(toBob, { name: "plain", size: 1 })).rejects.toMatchObject({ reason: "plainAttachment" });

  const notes = { account: bob.account };
  const reserved = await bob.uploadUrl(notes, { name: "list.txt", size: 4 });
  const headers = { "Tus-Resumable": "1.0.0", "Upload-Offset": "0", "Content-Type": "application/offset+octet-stream" };
  const { status } = await fetch(reserved.url, { method: "PATCH", headers, body: "milk" });
  const sent = await bob.send(notes, { attachment: reserved });
  expect([reserved.resumable, status, `${Buffer.from(await bob.download(notes, sent.mid))}`]).toEqual([
    true,
    204,
    "milk",
  ]);
  await alice.close();
});

test.describe("behind nginx", () => {
  test.use({ clusterOptions: { config, attachments: true, prefix: "/im/" } });

  test("an upload passes the default limit of 1 MiB per request", async ({ logIn }) => {
    const alice = await logIn("alice");
    const [notes, content] = [{ account: alice.account }, randomBytes(2_200_000)];
    const { mid } = await alice.send(notes, { attachment: await alice.upload(notes, content) });
    expect(content.equals(await alice.download(notes, mid))).toBe(true);
  });
});
