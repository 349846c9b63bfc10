import { test } from "../sdk/steps.ts";
import { expect } from "../support/fixtures.ts";
import type { Tab } from "../support/tab.ts";
import { logOut, register } from "./steps.ts";

const ALICE = "#demo-users section:first-child";
const BOB = "#demo-users section:last-child";

async function bothAreReady(tab: Tab): Promise<void> {
  for (const side of [ALICE, BOB]) await tab.shows(`${side} .state`, "online at chat-0");
  await expect(tab.at(".attach")).toHaveCount(2);
}

test.use({ clusterOptions: { config: "[rooms]\ninvitations_need_consent = true\n[directory]\nenabled = true\n" } });

test("a first visit shows two users, receipts and frames, also across a restart", async ({ open, cluster, logIn }) => {
  const tab = await open("chat");
  await bothAreReady(tab);
  await tab.enter(null, "hello");
  await tab.shows(`${BOB} .theirs .text`, "hello");
  await expect(tab.at(`${ALICE} .receipt`)).toHaveAttribute("title", "Read");
  await tab.enter(`${BOB} textarea`, "hello as well");
  await tab.shows(`${ALICE} .theirs .text`, "hello as well");

  await tab.click("summary", "Protocol frames");
  await tab.shows("#frames li", '"dataString":"hello"');
  await tab.shows("#frames li", "alice → server: 16 login");
  await tab.shows("#frames li", /server → alice: 98 extension.*"kind":"read"/);
  const storedPair = () => tab.page.evaluate(() => sessionStorage["tim.pair"]);
  const pair = await storedPair();
  expect(await tab.text("body")).not.toContain(JSON.parse(pair).password);
  await tab.click("summary", "Example clients");
  await tab.at("#language").selectOption("Python");
  await tab.shows("#snippet", `export URLS=${cluster.url.replace("http", "ws")}tim`);
  await tab.shows("#snippet", "python3 client.py $URLS");
  await tab.click("summary", "Stop a node");
  await tab.shows("code", "kubectl delete pod chat-0");

  await cluster.kill();
  await tab.shows(`${ALICE} .state`, "reconnecting");
  await tab.enter(`${ALICE} textarea`, "written meanwhile");
  await tab.shows(`${ALICE} [data-state=sending]`, "written meanwhile");
  await cluster.start();
  await tab.shows(`${ALICE} .state`, "back after");
  await tab.shows(`${BOB} .theirs .text`, "written meanwhile");

  // A reload keeps the two accounts and their messages.
  await tab.goto("chat");
  await tab.shows(`${BOB} .theirs .text`, "written meanwhile");
  await tab.shows(`${ALICE} .theirs .text`, "hello as well");
  expect(await storedPair()).toBe(pair);

  await tab.click("#demo-encrypt button", "Encrypt");
  await tab.shows("#demo-encrypt", "end-to-end encrypted");
  await tab.enter(`${ALICE} textarea`, "only for us");
  await tab.shows(`${BOB} .theirs .text`, "only for us");
  expect(await tab.text("#frames")).toContain('"dataBinary"');
  expect(await tab.text("#frames")).not.toContain("only for us");

  const dave = await logIn("dave");
  await expect.poll(() => dave.searchPeople()).toEqual({ people: [] });

  await tab.click("#to-login", "Log in");
  await register(tab, "carol");
  await logOut(tab);
  await tab.click("#to-demo", "Try the demo");
  await bothAreReady(tab);
  // A visitor who has an account gets the login form.
  await tab.goto("chat");
  await tab.shows("#login h2", "Log in or register");
});

test.describe("on a remote server with a small frame limit", () => {
  test.use({ clusterOptions: { config: "[limits]\nframe_bytes_max = 1500\n" } });

  test("accounts are registered at the first message, and an oversized one is refused", async ({ open, cluster }) => {
    const tab = await open("chat", { base: cluster.url.replace("127.0.0.1", "chat.example") });
    // Plain HTTP is a secure context only on loopback.
    tab.expectedProblems.push(/Cross-Origin-Opener-Policy header has been ignored/);
    const registrations = () => tab.requests.filter((url) => url.endsWith("/tim2"));
    await tab.shows(`${ALICE} .state`, "connects when you write");
    expect(registrations()).toHaveLength(0);
    await tab.enter(null, "hello");
    await tab.shows(`${BOB} .theirs .text`, "hello");
    expect(registrations()).toHaveLength(2);

    await tab.enter(`${ALICE} textarea`, "x".repeat(1_900));
    await tab.shows(`${ALICE} .note`, /Not sent.*4104/);
    await tab.enter(`${ALICE} textarea`, "short");
    await tab.shows(`${BOB} .theirs .text`, "short");
  });
});

test.describe("with registration disabled", () => {
  test.use({ clusterOptions: { config: "[sessions]\ncommands_off = [14]\n" } });

  test("only the login form is shown", async ({ open }) => {
    const tab = await open("chat#try");
    tab.expectsWebSocket = false;
    await tab.shows("#login h2", "Log in or register");
    await tab.hides("#register");
    await tab.hides("#to-demo");
  });
});
