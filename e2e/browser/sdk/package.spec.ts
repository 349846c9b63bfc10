// Uses the SDK as an application does: from its tarball, installed outside the checkout.

import { execFile } from "node:child_process";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { appendFile, copyFile, cp, mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { basename, extname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import type { Page } from "@playwright/test";
import { addressOf, LOGIN, pick, press, receives, register, say, sendFiles } from "../chat/steps.ts";
import { expect, test } from "../support/fixtures.ts";
import { WS_PACKAGE, webSocketUrl } from "./steps.ts";
import { followTutorial } from "./tutorial.ts";

const inCheckout = (path: string) => fileURLToPath(new URL(`../../../${path}`, import.meta.url));
const TSC = inCheckout("node/clients/node_modules/.bin/tsc");
let app: string;
const run = async (file: string, ...args: string[]) => (await promisify(execFile)(file, args, { cwd: app })).stdout;

// One worker, so that the package is built once.
test.describe.configure({ mode: "default" });
test.use({ clusterOptions: { attachments: true, config: "[sessions]\nlogin_interval_seconds = 0\n" } });

test.beforeAll(async () => {
  app = await mkdtemp(join(tmpdir(), "tim-sdk-"));
  await writeFile(join(app, "package.json"), "{}");
  const tarball = await run("npm", "pack", "--silent", "--offline", inCheckout("node/clients/typescript"));
  await run("npm", "install", "--offline", "--no-audit", "--no-fund", `./${tarball.trim()}`);
});

test.afterAll(() => rm(app, { recursive: true }));

test("the README links only to its own headings, and names only existing files of the repository", async () => {
  const readme = await readFile(join(app, "node_modules/@timcluster/client/README.md"), "utf8");
  const found = (pattern: RegExp) => [...readme.matchAll(pattern)].map(([, text]) => text);
  const anchors = found(/^#+ (.*)/gm).map((heading) => `#${heading.toLowerCase().replaceAll(" ", "-")}`);
  const [links, paths] = [found(/\]\(([^)]*)\)/g), found(/`((?:docs|examples)\/[^`]*)`/g)];
  expect(links.filter((link) => !anchors.includes(link) && !link.startsWith("https://"))).toEqual([]);
  expect(paths.filter((path) => !existsSync(inCheckout(path)))).toEqual([]);
  expect(Math.min(links.length, paths.length)).toBeGreaterThan(0);
});

test("the example compiles and runs", async ({ cluster }) => {
  await copyFile(inCheckout("examples/clients/typescript/chat.mts"), join(app, "chat.mts"));
  const flags = "--strict --module nodenext --target es2022 --skipLibCheck --types node --typeRoots".split(" ");
  await run(TSC, ...flags, inCheckout("e2e/browser/node_modules/@types"), "chat.mts");
  await writeFile(join(app, "ws.cjs"), `globalThis.WebSocket ??= require(${JSON.stringify(WS_PACKAGE)});`);
  const output = await run(process.execPath, "--require", "./ws.cjs", "chat.mjs", webSocketUrl(cluster));
  expect(output).toBe("1 unread: Hello, Bob\nfile: milk\n");
});

test("a page of another origin chats in Chromium, without a bundler", async ({ cluster, page }) => {
  const server = createServer(async ({ url = "" }, response) => {
    if (!url.endsWith(".js")) return response.setHeader("content-type", "text/html").end();
    const module = await readFile(join(app, "node_modules/@timcluster/client/dist", basename(url)));
    return response.setHeader("content-type", "text/javascript").end(module);
  });
  await once(server.listen(0, "127.0.0.1").unref(), "listening");
  await page.goto(`http://127.0.0.1:${(server.address() as AddressInfo).port}/`);
  const results = await page.evaluate(
    async ({ url, module }) => {
      const { Client, register }: typeof import("../../../node/clients/typescript/src/index.ts") = await import(module);
      const credentials = { name: "alice", password: "secret" };
      await register(url, credentials);
      const client = new Client({ url, credentials });
      await client.connect();
      const room = await client.createRoom("notes");
      let progress = 0;
      const file = new File(["0123456789"], "digits.txt", { type: "text/plain;charset=utf-8" });
      const attachment = await client.upload({ room }, file, { onProgress: (sent) => (progress = sent) });
      const sent = await client.send({ room }, { text: "grüß 👋", attachment });
      const range = new TextDecoder().decode(await client.download({ room }, sent.mid, { start: 2, end: 5 }));
      return [sent.text, (await client.history({ room }).next()).value.text, sent.attachment?.name, progress, range];
    },
    { url: webSocketUrl(cluster), module: "/index.js" },
  );
  expect(results).toEqual(["grüß 👋", "grüß 👋", "digits.txt", 10, "234"]);
  server.close();
});

/** Runs a script of this directory in the application. */
async function runScript(name: string, ...args: string[]): Promise<string> {
  await copyFile(new URL(name, import.meta.url), join(app, name));
  return run(process.execPath, name, ...args);
}

test("it chats without the globals that React Native and mini-programs lack", async ({ cluster }) => {
  await runScript("bare_runtime.mjs", webSocketUrl(cluster), WS_PACKAGE);
});

test("it exchanges an encrypted message and a file with the chat page", async ({ cluster, open }) => {
  const alice = await open(LOGIN);
  await register(alice, "alice");
  await press(alice, "Account and settings");
  await pick(alice, "Set up encryption");
  await alice.page.getByLabel("I have saved it").check();
  await pick(alice, "Set up");
  await alice.shows("#encryption-state", "This device has your keys");
  await pick(alice, "Close");

  const chat = async () => {
    await alice.click("#requests button", "Accept");
    await alice.click("#conversations a", "from the package");
    await receives(alice, "from the package");
    const [download] = await Promise.all([alice.page.waitForEvent("download"), alice.click(".download", "file")]);
    expect(await readFile(await download.path(), "utf8")).toBe("milk");
    await say(alice, "from the page");
    await sendFiles(alice, [{ name: "list.txt", mimeType: "text/plain", buffer: Buffer.from("eggs") }]);
  };
  const peer = runScript("encrypted_peer.mjs", webSocketUrl(cluster), WS_PACKAGE, await addressOf(alice));
  expect((await Promise.all([peer, chat()]))[0]).toBe("encrypted: from the page; list.txt: eggs\n");
});

/** What the test adds to the React example, to encrypt in its bundle and to decrypt in its service worker. */
const ADDITIONS = {
  "app.tsx": `import * as sdk from "@timcluster/client";
    Object.assign(globalThis, { sdk, app: { indexedDbStorage, Messenger } });`,
  "push.ts": `import { indexedDbStorage, indexedDbStore, peek } from "@timcluster/client/worker";
    const stores = { storage: indexedDbStorage("dave"), encryption: indexedDbStore(), wasmUrl: "/wasm/e2ee_bg.wasm" };
    onmessage = ({ data, source }) => peek({ ...data, ...stores }, 150000)
      .then(([{ preview }]) => preview.text ?? preview.unreadable).catch(String).then((it) => source.postMessage(it));`,
};

/** Builds and serves the React example. */
async function serveExample() {
  // Below the application, so that it finds the installed package.
  const example = join(app, "react");
  await cp(inCheckout("examples/react"), example, { recursive: true, verbatimSymlinks: true });
  await rm(join(example, "node_modules/@timcluster"), { recursive: true, force: true });
  await run(TSC, "--project", example);
  for (const [file, text] of Object.entries(ADDITIONS)) await appendFile(join(example, file), text);
  await run("npm", "run", "build", "--prefix", example, "--", "push=push.ts");
  const types: Record<string, string> = { ".js": "text/javascript", ".wasm": "application/wasm" };
  const server = createServer(async ({ url = "" }, response) => {
    const type = types[extname(url)];
    const content = await readFile(join(example, type ? url : "index.html"));
    response.setHeader("content-type", type ?? "text/html").end(content);
  });
  await once(server.listen(0, "127.0.0.1").unref(), "listening");
  return server;
}

/** Runs in the example's page. Returns what a service worker reads of an encrypted message to a closed app. */
async function peekInWorker(url: string): Promise<unknown> {
  const { sdk, app } = globalThis as unknown as {
    sdk: typeof import("../../../node/clients/typescript/src/index.ts");
    app: typeof import("../../../node/clients/typescript/src/app/index.ts");
  };
  const options = (name: string) => ({ url, credentials: { name, password: "secret" } });
  const open = async (name: string) => {
    await sdk.register(url, options(name).credentials);
    const stores = { storage: app.indexedDbStorage(name), encryption: sdk.indexedDbStore() };
    const messenger = await app.Messenger.open({ ...options(name), ...stores });
    await messenger.online();
    await messenger.encryption.create(await messenger.encryption.generateRecoveryKey(), "browser");
    return messenger;
  };
  const [carol, dave] = await Promise.all([open("carol"), open("dave")]);
  const chat = { account: dave.client.account };
  await carol.contacts.addFriend(chat.account);
  await dave.contacts.addFriend(carol.client.account);
  await dave.close();
  await carol.encryption.enable(chat);
  await carol.client.send(chat, "Secret");
  const found = (await carol.search("secret")).map(({ text, encrypted }) => encrypted && text);
  await carol.close();
  const { installing, waiting, active } = await navigator.serviceWorker.register("push.js", {
    type: "module",
    scope: "push",
  });
  return new Promise((resolve) => {
    navigator.serviceWorker.onmessage = ({ data }) => resolve({ found, peeked: data });
    (installing ?? waiting ?? active)?.postMessage(options("dave"));
  });
}

async function switchTabsAndLogOut(first: Page): Promise<void> {
  const openTab = async () => {
    const tab = await first.context().newPage();
    await tab.goto(first.url());
    await expect(tab.getByRole("status")).toHaveText("online");
    await expect(first.getByRole("status")).toHaveText("open in another tab");
    return tab;
  };
  await (await openTab()).close();
  await expect(first.getByRole("status")).toHaveText("online");
  await openTab();
  await first.getByRole("button", { name: "Log out" }).dispatchEvent("click");
  await expect(first.getByLabel("Password")).toBeVisible();
  await expect(first.getByRole("alert")).toBeEmpty();
  expect(await first.evaluate('app.indexedDbStorage("alice").read("")')).toEqual([]);
}

test("the React example chats offline and in two tabs, encrypts, and logs out", async ({ cluster, browser }) => {
  const server = await serveExample();
  const address = `http://127.0.0.1:${(server.address() as AddressInfo).port}/?server=${webSocketUrl(cluster)}`;
  const errors: Error[] = [];
  let isOffline = false;
  const [alice, bob] = await Promise.all(
    ["alice", "bob"].map(async (name) => {
      const page = (await (await browser.newContext()).newPage()).on("pageerror", (error) => errors.push(error));
      await page.routeWebSocket(/tim$/, (socket) => (isOffline ? socket.close() : socket.connectToServer()));
      await page.goto(address);
      await page.getByLabel("Name").fill(name);
      await page.getByLabel("Password").fill("secret");
      await page.getByRole("button").click();
      await expect(page.getByRole("status")).toHaveText("online");
      return page;
    }),
  );
  const enter = async (page: Page, label: string, text: string) => {
    await page.getByLabel(label).fill(text);
    await page.getByLabel(label).press("Enter");
    await expect(page.getByLabel(label)).toBeEmpty();
  };
  const reopen = async (offline: boolean) => {
    isOffline = offline;
    await alice.reload();
    await alice.getByRole("button", { name: "bob" }).click();
  };
  await enter(alice, "Add a friend", "bob");
  await bob.getByRole("button", { name: "Accept" }).click();
  await expect(bob.getByRole("button", { name: "Accept" })).toBeHidden();
  await bob.getByRole("button", { name: "alice" }).click();
  await enter(bob, "Message", "Hello");
  await alice.getByRole("button", { name: "bob (1)" }).click();
  await alice.getByRole("button", { name: "Like" }).click();
  await expect(bob.locator(".sent")).toContainText(["Hello 👍"]);

  expect(await bob.evaluate(peekInWorker, webSocketUrl(cluster))).toEqual({ found: ["Secret"], peeked: "Secret" });

  // From here on, only the service worker has the page.
  await alice.evaluate(async () => void (await navigator.serviceWorker.ready));
  server.close().closeAllConnections();
  await reopen(true);
  await enter(alice, "Message", "From the tunnel");
  await reopen(true);
  await expect(alice.locator("section li")).toContainText(["Hello", "From the tunnel sending"]);
  await reopen(false);
  for (const page of [alice, bob]) await expect(page.locator(".sent")).toHaveText([/Hello 👍/, /From the tunnel/]);
  await switchTabsAndLogOut(alice);
  expect(errors).toEqual([]);
  await Promise.all([alice, bob].map((page) => page.context().close()));
});

test("the tutorial Add chat to your app leads from a manifest to a dispute", async ({ cluster, page }) => {
  const { address, output, sendAs, stop } = await followTutorial("add-chat", app, cluster.cli);
  const visit = (name: string, rest = "") => page.goto(`${address}/?user=${name}@example.org${rest}`);
  const [cards, messages, tabs] = [page.getByRole("article"), page.locator("p"), page.getByRole("tab")];
  try {
    expect(output()).toContain('"name":"alice@example.org","result":"created"');
    await visit("alice", "&order=order-1001");
    await expect(cards).toHaveText(["Teapot: 24 EUR"]);

    // An input method replaces its unfinished text at each key.
    const field = page.getByLabel("Message");
    await field.focus();
    const keyboard = await page.context().newCDPSession(page);
    for (const text of ["n", "ni", "nihao"]) {
      await keyboard.send("Input.imeSetComposition", { text, selectionStart: text.length, selectionEnd: text.length });
    }
    await keyboard.send("Input.insertText", { text: "你好" });
    await expect(field).toHaveValue("你好");
    await field.press("Enter");
    const chat = ["Alice: 你好", "Shop: Thanks. We will answer soon."];
    await expect(messages).toHaveText(chat);

    // The automatic reply neither clears the seller's badge nor adds to it.
    const emailedRoom = () => /To: bob@example\.org.*?(#room=[^&]+)&mid=/s.exec(output())?.[1];
    await expect.poll(emailedRoom).toBeDefined();
    await visit("bob");
    await expect(tabs).toHaveText(["paid (2)", "shipped", "disputed"]);
    await page.getByRole("button", { name: "Order 1001 (2)" }).click();
    await expect(tabs).toHaveText(["paid", "shipped", "disputed"]);
    await page.getByRole("button", { name: "Open a dispute" }).click();
    await expect(page.getByRole("alert")).toHaveText("Only the buyer can open a dispute.");

    const extend = { card: "order", product: "Teapot", total: "99 EUR" };
    await sendAs("bob@example.org", { id: 1, room: "name:order-1001", text: "<i>Pay again</i>", extend });
    await visit("alice", emailedRoom());
    await expect(messages).toHaveText([...chat, "Bob: <i>Pay again</i>"]);
    await expect(cards).toHaveText(["Teapot: 24 EUR"]);
    await page.getByRole("button", { name: "Open a dispute" }).click();
    await expect(messages.last()).toHaveText("Shop: A moderator has joined.");

    await visit("mia");
    await page.getByRole("tab", { name: "disputed" }).click();
    await page.getByRole("button", { name: "Order 1001" }).click();
    await page.locator("form > div", { hasText: "Pay again" }).getByRole("button", { name: "Delete" }).click();
    await expect(messages).toHaveText([...chat, "Shop: A moderator has joined."]);

    await visit("bob", "&order=order-1002");
    await expect(page.getByRole("alert")).toHaveText("bob@example.org is not a member of order-1002");
    await visit("mallory");
    await expect(page.getByRole("alert")).toContainText("TIM-P161");
  } finally {
    await stop();
  }
});

test("the guide Live events has a guest watch a pupil whom the teacher bans", async ({ cluster, context }) => {
  const { address, stop } = await followTutorial("live-events", app, cluster.cli);
  const visit = async (user: string) => {
    const page = await context.newPage();
    await page.goto(`${address}/?user=${user}`);
    return page;
  };
  try {
    const [guest, bob, mia] = [await visit(""), await visit("bob"), await visit("mia")];
    await expect(guest.getByRole("status")).toHaveText("3 watching");
    await expect(guest.getByLabel("Message")).toBeHidden();
    for (const text of ["<i>First</i>", "Second"]) {
      await bob.getByLabel("Message").fill(text);
      await bob.getByLabel("Message").press("Enter");
      await expect(bob.getByLabel("Message")).toHaveValue("");
    }
    await expect(bob.getByRole("note")).toContainText("Slow mode: wait until");
    for (const page of [guest, mia]) await expect(page.locator("p")).toHaveText(["Bob: <i>First</i>"]);

    await mia.getByRole("button", { name: "Ban" }).click();
    await expect(bob.getByRole("status")).toHaveText("You are banned from this class.");
    await mia.getByRole("button", { name: "Delete" }).click();
    await expect(guest.locator("p")).toHaveCount(0);
    await expect(guest.getByRole("status")).toHaveText("2 watching");
  } finally {
    await stop();
  }
});
