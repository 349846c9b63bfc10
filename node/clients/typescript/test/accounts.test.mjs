import assert from "node:assert/strict";
import { test } from "node:test";
import { toProfile } from "../dist/model.js";
import { setUp } from "./fake_server.mjs";

test("a profile has the handle and the deactivation that the server attests", () => {
  const { handle, deactivated } = toProfile({ extend: { "tim.handle": "bob@example.org", "tim.deactivated": "1" } });
  assert.deepEqual([handle, deactivated], ["bob@example.org", true]);
  assert.equal(toProfile({ extend: { "tim.declaredName": "user-42" } }).declaredName, "user-42");
  assert.deepEqual(toProfile({ nickName: "Bob" }), { nickName: "Bob" });
});

test("a login with a wrong password names the cause", async (context) => {
  const { client, login } = setUp(context);
  const connected = client.connect();
  const [socket] = await login();
  socket.push([12], { timType: 16, ok: false, error: { code: 4105, info: "permission denied" } });
  await assert.rejects(connected, { code: 4105, message: /password is wrong/ });
});
