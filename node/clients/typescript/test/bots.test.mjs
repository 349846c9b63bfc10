import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { fromExtend, toMessage } from "../dist/model.js";
import { setUp } from "./fake_server.mjs";

const extend = { "tim.bot": "1" };

test("only the server's key marks a message as a bot's", () => {
  const marked = toMessage({ fromTid: { node: "a" }, extend }, "me");
  assert.deepEqual([marked.bot, marked.extend], [true, undefined]);
  // A login's description and the content of an encrypted message come from the sender.
  assert.equal(toMessage({ fromTid: { node: "a", extend } }, "me").bot, undefined);
  assert.equal(fromExtend(extend).bot, undefined);
});

test("a bot logs in with its credential alone, and profiles have the mark", async (context) => {
  const { client, login } = setUp(context, { credentials: { token: "tim-bot-a.b." } });
  const connected = client.connect();
  const [socket, auth] = await login();
  assert.deepEqual(auth, { token: "tim-bot-a.b." });
  socket.answer();
  await connected;
  const profiles = client.profiles(["a", "b"]);
  while (!socket.sent.some((frame) => frame.includes("nodelist"))) await once(socket, "sent");
  socket.push([42], { ntype: 4, usermap: { a: { extend }, b: {} } });
  socket.push([12], { timType: 16, ok: true });
  assert.deepEqual(
    [...(await profiles).values()].map(({ bot }) => bot),
    [true, undefined],
  );
});
