// Runs examples/email/notify.py between a node and a mock mail server.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { mergeTests } from "@playwright/test";
import { test as withClients } from "../sdk/steps.ts";
import { expect } from "../support/fixtures.ts";
import { freePort } from "../support/port.ts";
import { administer, providerEntry, signOn, staffKeys, test as withSignOn } from "../support/sign_on.ts";
import { startSmtp } from "../support/smtp.ts";
import { addressOf, message } from "./steps.ts";

const EXAMPLE = fileURLToPath(new URL("../../../examples/email/notify.py", import.meta.url));

type Fixtures = {
  port: number;
  webhookKeys: string;
  example: { smtp: Awaited<ReturnType<typeof startSmtp>>; log: () => string };
};

const test = mergeTests(withClients, withSignOn).extend<Fixtures>({
  webhookKeys: [
    `events = ["message.sent", "account.online", "account.offline"]\ninclude_content = true`,
    { option: true },
  ],
  port: async ({ front: _ }, use) => use(await freePort()),
  clusterOptions: ({ front, provider, secretFile, port, webhookKeys }, use) => {
    const staff = { ...staffKeys(front.url, provider.issuer, secretFile), scope: "openid profile email" };
    const config = `
      [webhooks]
      url = "http://127.0.0.1:${port}/"
      secret_file = "${secretFile}"
      ${webhookKeys}
      [accounts]
      allow_non_friend_messages = true
      ${providerEntry({ ...staff, handle_claim: "email" })}`;
    return use({ admin: true, config });
  },
  example: async ({ cluster, front, secretFile, port }, use, info) => {
    const smtp = await startSmtp();
    writeFileSync(info.outputPath("token"), cluster.tokens?.read ?? "");
    const options = {
      "secret-file": secretFile,
      "token-file": info.outputPath("token"),
      sender: "chat@example.org",
      port,
      api: `${cluster.adminUrl}api/v1`,
      chat: `${front.url}chat`,
      "smtp-port": smtp.port,
    };
    const flags = Object.entries(options).map(([name, value]) => `--${name}=${value}`);
    const example = spawn(process.env.TIM_TEST_PYTHON ?? "python3", [EXAMPLE, ...flags], {
      env: { PATH: process.env.PATH },
    });
    const exit = once(example, "exit");
    let log = "";
    for (const stream of [example.stdout, example.stderr]) stream.on("data", (text) => (log += text));
    try {
      await expect.poll(() => log).toContain("Listening");
      await use({ smtp, log: () => log });
    } finally {
      if (info.status !== info.expectedStatus) console.error(log);
      example.kill();
      await exit;
      smtp.stop();
    }
  },
});

test("the example emails a link for a mention or a direct message, once per absence", async ({
  cluster,
  front,
  openPage,
  logIn,
  port,
  example: { smtp, log },
}) => {
  expect((await fetch(`http://127.0.0.1:${port}/`, { method: "POST", body: "{}" })).status).toBe(403);
  const [alice, bob] = await Promise.all([logIn("alice"), openPage("chat#login")]);
  await signOn(bob, "bob");
  const [account, room] = [await addressOf(bob), await alice.createRoom("Plans")];
  await alice.addMember(room, account);
  async function leave(): Promise<void> {
    const absences = () => log().split("account.offline").length;
    const before = absences();
    await bob.page.goto("about:blank");
    await expect.poll(absences).toBeGreaterThan(before);
  }
  await leave();

  smtp.state.failures = 1;
  await alice.send({ room }, "for nobody in particular");
  const { mid } = await alice.send({ room }, { text: "confidential", mentions: [account] });
  await expect.poll(() => smtp.state.mails).toMatchObject([{ to: "bob@example.org" }]);
  const [{ text }] = smtp.state.mails;
  expect([text.includes("confidential"), log().includes(" 503 ")]).toEqual([false, true]);
  const link = /http\S+/.exec(text)?.[0] ?? "";
  expect(link).toBe(`${front.url}chat#room=${room}&mid=${mid}`);
  const acknowledged = () => log().split(" 204 ").length;
  const before = acknowledged();
  await alice.send({ account }, "within the quiet time");
  await expect.poll(acknowledged).toBeGreaterThan(before);
  expect(smtp.state.mails).toHaveLength(1);

  await bob.goto(link);
  await expect(message(bob, "confidential").locator(".bubble")).toBeFocused();
  await leave();
  const ignored = async (act: () => Promise<unknown>) => {
    const before = acknowledged();
    await act();
    await expect.poll(acknowledged).toBeGreaterThan(before);
    expect(smtp.state.mails).toHaveLength(1);
  };
  smtp.state.failures = 1_000;
  const deleted = await alice.send({ account }, "deleted during an outage");
  await expect.poll(() => smtp.state.failures).toBeLessThan(1_000);
  await ignored(() => alice.revoke({ account }, deleted.mid));
  smtp.state.failures = 0;
  await administer(cluster, "PUT", `accounts/${account}/block`, { seconds: 3600 });
  await ignored(() => alice.send({ room }, { text: "while banned", mentions: [account] }));
  await administer(cluster, "DELETE", `accounts/${account}/block`);
  const direct = await alice.send({ account }, "after his visit");
  await expect.poll(() => smtp.state.mails[1]?.text).toContain(`#account=${alice.account}&mid=${direct.mid}`);
});

test.describe("with message.unread", () => {
  test.use({ webhookKeys: `events = ["message.unread"]\nunread_after_seconds = 1\ninclude_names = true` });

  test("the example emails a declared account about an order", async ({ cluster, front, logIn, example: { smtp } }) => {
    const seller = await logIn("alice");
    await administer(cluster, "PUT", "accounts/name:ivy@example.org", {});
    const members = [seller.account, "name:ivy@example.org"];
    const { room } = await administer(cluster, "PUT", "rooms/name:order-7", { members });
    smtp.state.failures = 1;
    const { mid } = await seller.send({ room }, "Your order has shipped");
    await expect.poll(() => smtp.state.mails).toMatchObject([{ to: "ivy@example.org" }]);
    expect(smtp.state.mails[0].text).toContain(`${front.url}chat#room=${room}&mid=${mid}`);
  });
});
