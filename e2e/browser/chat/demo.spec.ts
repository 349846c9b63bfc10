import { expect, test } from "../support/fixtures.ts";
import type { Tab } from "../support/tab.ts";
import { logOut, register } from "./steps.ts";

const ALICE = "#people-here section:first-child";
const BOB = "#people-here section:last-child";

async function bothAreOnline(tab: Tab): Promise<void> {
  for (const side of [ALICE, BOB]) await tab.shows(`${side} .about`, "online at chat-0");
}

test("a first visit shows two users and each step of a message, also across a restart", async ({ open, cluster }) => {
  const tab = await open("chat");
  await bothAreOnline(tab);
  await tab.enter(null, "hello");
  await tab.shows(`${BOB} .theirs .text`, "hello");
  await tab.shows(`${ALICE} .mine .meta`, /sent → stored as number .* → delivered after .* ms → read/);
  await tab.enter(`${BOB} input`, "hello as well");
  await tab.shows(`${ALICE} .theirs .text`, "hello as well");

  await tab.click("summary", "The frames");
  await tab.shows("#frames li", '"dataString":"hello"');
  await tab.shows("#frames li", "alice to the server: 16, auth");
  const storedPair = () => tab.page.evaluate(() => sessionStorage["tim.pair"]);
  const pair = await storedPair();
  expect(await tab.text("body")).not.toContain(JSON.parse(pair).password);
  await tab.click("summary", "The same in your language");
  await tab.at("#language").selectOption("1");
  await tab.shows("#snippet", `export URLS=${cluster.url.replace("http", "ws")}tim`);
  await tab.shows("#snippet", "python3 client.py $URLS");
  await tab.shows("code", "kubectl delete pod chat-0");

  await cluster.kill();
  await tab.shows(`${ALICE} .about`, "Reconnecting");
  await tab.enter(`${ALICE} input`, "written meanwhile");
  await tab.shows(`${ALICE} .meta`, "waits for the connection");
  await cluster.start();
  await tab.shows(`${ALICE} .about`, "back after");
  await tab.shows(`${BOB} .theirs .text`, "written meanwhile");

  // A reload keeps the two accounts and their messages.
  await tab.goto("chat");
  await tab.shows(`${BOB} .theirs .text`, "written meanwhile");
  expect(await storedPair()).toBe(pair);
  await tab.enter(`${ALICE} input`, "still here");
  await tab.shows(`${BOB} .theirs .text`, "still here");

  await tab.click("#to-login", "Log in");
  await register(tab, "carol");
  await logOut(tab);
  await tab.click("#to-demo", "Try it");
  await bothAreOnline(tab);
  // A visitor who has an account gets the login form.
  await tab.goto("chat");
  await tab.shows("#login h2", "Log in or register");
});

/** Runs in the page. Holds back the first connection's frames until the second has its backlog (command 18). */
function delayFirstConnection(): void {
  let opened = 0;
  let release = () => {};
  const released = new Promise<void>((resolve) => {
    release = resolve;
  });
  window.WebSocket = class extends WebSocket {
    isLate = opened++ === 0;
    constructor(url: string | URL) {
      super(url);
      this.addEventListener("message", ({ data }) => (new Uint8Array(data)[0] & 0x7f) === 18 && release());
    }
    send(frame: ArrayBuffer) {
      if (this.isLate) released.then(() => super.send(frame));
      else super.send(frame);
    }
  };
}

test("both sides show the history when one is up to date before the other logs in", async ({ open }) => {
  const tab = await open("chat");
  await bothAreOnline(tab);
  await tab.enter(`${BOB} input`, "before");
  await tab.shows(`${BOB} .mine .meta`, "delivered");
  await tab.page.addInitScript(delayFirstConnection);
  await tab.goto("chat");
  await tab.shows(`${ALICE} .theirs .text`, "before");
  await tab.shows(`${BOB} .mine .text`, "before");
});

test("on a remote server, accounts are registered only at the first message", async ({ open, cluster }) => {
  const tab = await open("chat", { base: cluster.url.replace("127.0.0.1", "chat.example") });
  // Plain HTTP is a secure context only on loopback.
  tab.expectedProblems.push(/Cross-Origin-Opener-Policy header has been ignored/);
  const registrations = () => tab.requests.filter((url) => url.endsWith("/tim2"));
  await tab.shows(`${ALICE} .about`, "comes online when you write");
  expect(registrations()).toHaveLength(0);
  await tab.enter(`${ALICE} input`, "hello");
  await tab.shows(`${BOB} .theirs .text`, "hello");
  expect(registrations()).toHaveLength(2);
});

test.describe("with registration disabled", () => {
  test.use({ clusterOptions: { config: "[sessions]\ncommands_off = [14]\n" } });

  test("only the login form is shown", async ({ open }) => {
    const tab = await open("chat#try");
    tab.expectsWebSocket = false;
    await tab.shows("#login h2", "Log in or register");
    await tab.hides("#demo");
    await tab.hides("#to-demo");
  });
});

test.describe("with a small frame limit", () => {
  test.use({ clusterOptions: { config: "[limits]\nframe_bytes_max = 1500\n" } });

  test("an oversized message is refused and the next one is delivered", async ({ open }) => {
    const tab = await open("chat");
    await bothAreOnline(tab);
    await tab.enter(`${ALICE} input`, "x".repeat(1_900));
    await tab.shows(`${ALICE} .meta`, "refused: it is larger than this server takes");
    await tab.enter(`${ALICE} input`, "short");
    await tab.shows(`${BOB} .theirs .text`, "short");
  });
});
