// Plays docs/how-to/first-day.md. The manifest, the command and the provider's settings come from that page, and a step
// can use only the controls that its section names. Nobody enters an ID or calls the API.

import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test as base, expect } from "../support/fixtures.ts";
import { freePort } from "../support/port.ts";
import { startProvider, type TestProvider } from "../support/provider.ts";
import { authenticate, CLIENT_SECRET } from "../support/sign_on.ts";
import type { Tab } from "../support/tab.ts";
import { actOn, choose, hasReceipt, message, pick, press, receives, reload, say } from "./steps.ts";

const GUIDE = readFileSync(new URL("../../../docs/how-to/first-day.md", import.meta.url), "utf8");
const DESKTOP = { width: 1280, height: 720 };
const PHONE = { width: 390, height: 720 };
const SIGN_ON = "Log in with Acme ID";
const CONSOLE_SIGN_ON = "Sign in with Acme ID";

interface Company {
  provider: TestProvider;
  /** The console, which Alice signs in to. */
  admin: Tab;
  token: string;
  /** Runs `tim logs`. */
  logs: () => string;
  openConsole: (sameProfileAs?: Tab) => Promise<Tab>;
  openChat: (sameProfileAs?: Tab) => Promise<Tab>;
}

function extract(text: string, pattern: RegExp): string {
  expect(text).toMatch(pattern);
  return pattern.exec(text)?.[1] ?? "";
}

const test = base.extend<{ company: Company }>({
  company: async ({ open, cluster }, use, info) => {
    const port = await freePort();
    let adminPort = port;
    while (adminPort === port) adminPort = await freePort();
    const guide = GUIDE.replaceAll("5080", String(port)).replaceAll("5082", String(adminPort));
    const redirectUrls = [/\| Redirect URL.*`(.*)`/, /\| Further redirect URL.*`(.*)`/].map((row) =>
      extract(guide, row),
    );
    const client = { redirectUrls, secret: CLIENT_SECRET };
    const provider = await startProvider({ [extract(guide, /\| Client ID \| `(.*?)`/)]: client });
    const cwd = mkdtempSync(join(tmpdir(), "first-day-"));
    const manifest = extract(guide, /```yaml\n(.*?)```/s)
      .replace("https://id.example.org", provider.issuer)
      .replaceAll("/path/to", cwd)
      // The default port may be in use.
      .replace("spec:", `spec:\n  listeners: [{name: client, port: ${port}}, {name: admin, port: ${adminPort}}]`)
      .replace(/recheck_seconds: \d+/, "recheck_seconds: 2");
    writeFileSync(join(cwd, "company.yaml"), manifest);
    writeFileSync(join(cwd, "client-secret"), `${CLIENT_SECRET}\n`);
    execFileSync("sh", ["-c", extract(guide, /```sh\n(\(umask .*)/)], { cwd });
    const up = spawn(cluster.cli, extract(guide, /\ntim (up .*)/).split(" "), { cwd, env: { HOME: cwd } });
    const exit = once(up, "exit");
    let output = "";
    for (const stream of [up.stdout, up.stderr]) stream.on("data", (text) => (output += text));
    const tabs: Tab[] = [];
    async function openPrinted(path: string, sameProfileAs?: Tab): Promise<Tab> {
      const pattern = path === "chat" ? /(http:\S+)\/chat\s/ : /ADMIN\n.*(http:\S+)\n/;
      await expect.poll(() => output).toMatch(pattern);
      const tab = await open(path, { base: `${extract(output, pattern)}/`, viewport: DESKTOP, sameProfileAs });
      tab.expectedUrls.push(provider.issuer);
      // The browser logs each refused sign-on, and each name that the console first tries as an ID.
      tab.expectedProblems.push(path === "chat" ? /status of 40[13]/ : /status of 40[0134]/);
      tab.expectsWebSocket = false;
      tabs.push(tab);
      return tab;
    }
    try {
      const admin = await openPrinted("console");
      await use({
        provider,
        admin,
        token: readFileSync(join(cwd, extract(guide, /the token in `(.*?)`/)), "utf8"),
        logs: () => execFileSync(cluster.cli, ["logs"], { cwd, env: { HOME: cwd }, encoding: "utf8" }),
        openConsole: (sameProfileAs) => openPrinted("console", sameProfileAs),
        openChat: (sameProfileAs) => openPrinted("chat", sameProfileAs),
      });
      if (info.errors.length > 0) {
        console.error(output, readFileSync(join(cwd, ".tim/company/logs/company-0.log"), "utf8").slice(-4000));
        for (const [index, tab] of tabs.entries())
          if (!tab.page.isClosed()) await tab.saveScreenshot(`failed-${index}`);
      }
    } finally {
      await Promise.allSettled(tabs.map(({ page }) => page.close()));
      up.kill("SIGINT");
      await exit;
      provider.stop();
      rmSync(cwd, { recursive: true, force: true });
    }
  },
});

/** The text of the section that is being played. */
let section = "";

function play<Result>(heading: string, steps: () => Promise<Result>): Promise<Result> {
  section = extract(GUIDE, new RegExp(`\n## ${heading}\n(.*?)\n## `, "s"));
  return test.step(heading, steps);
}

function named(control: string): string {
  expect(section).toContain(`**${control}**`);
  return control;
}

/** Checks that the view fits a phone and a desktop, and saves a screenshot of each. */
async function look(tab: Tab, name: string): Promise<void> {
  for (const size of [PHONE, DESKTOP]) {
    await tab.page.setViewportSize(size);
    const fits = (all: Element[]) => all.every((each) => each.scrollWidth <= each.clientWidth);
    await tab.saveScreenshot(`${name}-${size.width}`);
    expect(await tab.at("html, dialog[open]").evaluateAll(fits), `${name} at ${size.width}`).toBe(true);
  }
}

async function signOn(tab: Tab, user: string): Promise<void> {
  await press(tab, named(SIGN_ON));
  await authenticate(tab, user);
}

/** Returns the names in the search's results. */
async function search(tab: Tab, text: string) {
  await tab.page.getByLabel("Name of a person or room").fill(text);
  await expect(tab.at(".results [aria-busy]")).toHaveCount(0);
  return tab.at(".results .name");
}

async function confirmInConsole(admin: Tab, label: string, option?: string): Promise<void> {
  await press(admin, named(label));
  if (option) await admin.at("dialog select").selectOption({ label: named(option) });
  await pick(admin, label);
  await expect(admin.at("dialog, #page[aria-busy]")).toHaveCount(0);
}

async function openAccount(admin: Tab, name: string): Promise<void> {
  await admin.click("nav a", named("Accounts"));
  await admin.at("#page [name=name]").fill(name);
  await press(admin, named("Find"));
  await expect(admin.at("#page tbody a")).toHaveCount(1);
  await look(admin, "accounts");
  await admin.at("#page tbody a").click();
  await admin.shows("#page h2", "Devices");
}

async function signInToConsole({ admin, provider, token, logs, openChat, openConsole }: Company): Promise<void> {
  Object.assign(provider.user("alice"), { name: "Alice Martin", groups: ["chat", "chat-admins"] });
  await look(admin, "console-sign-in");
  await press(admin, named(CONSOLE_SIGN_ON));
  await authenticate(admin, "bob");
  await admin.shows("#alert", /bob@example.org.*none of the user's groups has a role/);
  await look(admin, "console-refused");
  await press(admin, CONSOLE_SIGN_ON);
  await authenticate(admin, "alice");
  await admin.shows("#caller", "staff:alice@example.org · role admin");

  provider.user("guest").groups = [];
  const guest = await openChat();
  await press(guest, SIGN_ON);
  await authenticate(guest, "guest");
  await guest.shows("#login .error", "guest@example.org has no access");
  await look(guest, "no-access");
  await press(guest, SIGN_ON);
  await expect(guest.page.getByRole("button", { name: "Authenticate" })).toBeVisible();
  await guest.page.close();
  expect(logs()).toMatch(/guest@example.org.*groups/);

  provider.state.outageStatus = 503;
  const fallback = await openConsole();
  await fallback.enter("#token", token);
  await fallback.shows("#caller", "administrator · role admin");
  await fallback.page.close();
  provider.state.outageStatus = 0;
}

async function joinAll({ provider, openChat }: Company): Promise<Tab[]> {
  const tabs = [];
  for (const [user, name] of Object.entries({ alice: "Alice Martin", bob: "Bob Müller", carol: "Carol 王小明" })) {
    provider.user(user).name = name;
    const tab = await openChat();
    if (user === "alice") await look(tab, "login");
    await signOn(tab, user);
    await choose(tab, "General");
    await say(tab, `Hello, I am ${name}.`);
    await hasReceipt(tab, name, /Sent|Read/);
    tabs.push(tab);
  }
  await expect(tabs[0].at(".author")).toHaveText(["Bob Müller", "Carol 王小明"]);
  await look(tabs[0], "general");
  await tabs[0].at("textarea").fill("@");
  await tabs[0].shows("#suggestions li", "Bob Müller");
  for (const typed of ["@mul", "@Bob M"]) {
    await tabs[0].enter("textarea", typed);
    await expect(tabs[0].at("textarea")).toHaveValue("@Bob Müller ");
    await tabs[0].at("textarea").clear();
  }
  return tabs;
}

/** Carol cannot take Alice's name on the page. If the provider gives it to her, the address tells them apart. */
async function tellNamesakesApart({ provider }: Company, bob: Tab, carol: Tab): Promise<void> {
  await press(carol, "Account and settings");
  await pick(carol, "Name and picture");
  await carol.shows("dialog[open] .hint", "Your name comes from your sign-on provider.");
  await expect(carol.page.getByLabel("Display name")).toHaveCount(0);
  await look(carol, "locked-name");
  await reload(carol);
  const { name } = provider.user("carol");
  provider.user("carol").name = "Alice Martin";
  await expect(message(bob, "I am Carol").locator(".author")).toHaveText("Alice Martin (carol@example.org)");
  await bob.at("textarea").fill("@");
  await expect(bob.at("#suggestions bdi")).toHaveText([/alice@example.org/, /carol@example.org/, "everyone"]);
  await look(bob, "suggestions");
  await bob.enter("textarea", "@caro");
  await bob.enter(null, "and @alice: hello");
  await expect(message(carol, ": hello").locator(".mention")).toHaveText([
    "@Alice Martin (carol@example.org)",
    "@alice",
  ]);
  await press(bob, named("Find people and rooms"));
  await search(bob, "alice");
  for (const user of ["alice", "carol"]) {
    await expect(
      bob
        .at(".results li")
        .filter({ hasText: `${user}@example.org` })
        .locator(".online"),
    ).toBeVisible();
  }
  await look(bob, "namesakes");
  await expect(await search(bob, "carol@ex")).toHaveCount(1);
  await pick(bob, "Close");
  provider.user("carol").name = name;
  await expect(message(bob, "I am Carol").locator(".author")).toHaveText(String(name));
}

async function findEachOther(alice: Tab, bob: Tab, carol: Tab): Promise<void> {
  await press(alice, named("Find people and rooms"));
  await expect(await search(alice, "")).toHaveText(["Bob Müller", "Carol 王小明", "General"]);
  await look(alice, "find");
  await (await search(alice, "mul")).click();
  await alice.shows(".person .handle", "bob@example.org");
  await look(alice, "person");
  await pick(alice, named("Send a message"));
  await alice.shows("#peer", "Bob");
  await say(alice, "Lunch at noon?");
  await bob.click(".author button", "Alice");
  await pick(bob, named("Send a message"));
  await receives(bob, "Lunch at noon?");
  await say(bob, "Gladly.");
  await receives(alice, "Gladly.");
  await expect(alice.at("#peer-state")).toHaveText("online");
  await look(alice, "direct");
  await alice.at("#filter").fill("muller");
  await expect(alice.at("#conversations a")).toHaveText([/Bob Müller/]);
  await alice.at("#filter").clear();

  await press(carol, named("New chat"));
  await pick(carol, named("Create a room"));
  await carol.page.getByLabel("Room name").fill("Book club");
  await carol.page.getByLabel(named("Anyone can find and join it")).check();
  await look(carol, "create-room");
  await pick(carol, named("Create"));
  await carol.shows("#peer", "Book club");
  await press(bob, named("Find people and rooms"));
  await (await search(bob, "club")).click();
  await pick(bob, named("Join"));
  await bob.shows("#conversation .titles", /Book club.*2 members/);
  for (const tab of [alice, bob, carol]) await choose(tab, "General");
}

async function handleReport(admin: Tab, reporter: Tab, author: Tab): Promise<void> {
  await say(author, "Cheap watches for sale!");
  await actOn(reporter, "Cheap watches", named("Report"));
  await reporter.page.getByLabel("Reason").selectOption("spam");
  await look(reporter, "report");
  await pick(reporter, named("Send report"));
  await reporter.shows("#toast", "Your report was sent.");
  await admin.click("nav a", named("Reports"));
  await admin.shows("nav a", /Reports\s*1/);
  await admin.shows("blockquote", "Cheap watches for sale!");
  await look(admin, "reports");
  await confirmInConsole(admin, "Delete message");
  await expect(message(reporter, "Cheap watches")).toHaveCount(0);
  await confirmInConsole(admin, "Resolve");
  await admin.shows("#page", "There are no open reports.");
}

const currentSecond = () => Math.floor(Date.now() / 1000);

/** The laptop's page is closed during the logout, and its browser keeps the provider's cookie. */
async function loseLaptop({ admin, openChat }: Company, alice: Tab, bob: Tab): Promise<void> {
  await choose(alice, "Bob");
  await expect(alice.at("#peer-state")).toHaveText("online");
  await bob.page.close();
  await expect(alice.at("#peer-state")).toHaveText("offline");
  await choose(alice, "General");
  await openAccount(admin, "bob");
  await look(admin, "account");
  await confirmInConsole(admin, "Log out");
  const logoutSecond = currentSecond();
  await say(alice, "The door code is 4711.");
  const laptop = await openChat(bob);
  await laptop.shows("#login .error", /./);
  await look(laptop, "lost-laptop");
  await press(laptop, named(SIGN_ON));
  await expect(laptop.page.getByRole("button", { name: "Authenticate" })).toBeVisible();

  const replacement = await openChat();
  // `auth_time` has whole seconds, so the node has a user repeat an authentication from the second of the logout.
  await expect.poll(currentSecond).toBeGreaterThan(logoutSecond);
  await signOn(replacement, "bob");
  await choose(replacement, "General");
  await receives(replacement, "The door code is 4711.");
}

async function leave({ admin, provider, logs, openConsole }: Company, alice: Tab, carol: Tab): Promise<void> {
  provider.user("carol").groups.push("chat-admins");
  const carolsConsole = await openConsole(carol);
  await press(carolsConsole, CONSOLE_SIGN_ON);
  await carolsConsole.shows("#caller", "staff:carol@example.org");
  provider.user("carol").isDisabled = true;
  await carol.shows("#login .error", /./);
  await look(carol, "leaver");
  await carolsConsole.shows("#alert", "Signed out.");
  await alice.click(".author button", "Carol");
  await alice.shows(".person [role=status]", named("deactivated"));
  await look(alice, "deactivated");
  await pick(alice, "Close");
  await alice.at("textarea").fill("@car");
  await alice.shows("#suggestions li", "deactivated · carol@example.org");
  await alice.at("textarea").clear();
  await press(alice, "Details");
  await expect(alice.at("#members .titles")).toHaveText([
    /Alice(?!.*Owner)/,
    /Bob.*bob@example.org/,
    /Carol.*\(deactivated\)/,
  ]);
  await look(alice, "members");
  await press(alice, "Close details");
  await openAccount(admin, "小明");
  await admin.shows(".facts", /carol@example.org.*Deactivated/);
  expect(logs()).toMatch(/staff:alice@example.org.*resolve_report/);
  await confirmInConsole(admin, "Delete account", "Keep for their recipients");
  await reload(alice);
  await expect(message(alice, "I am Carol").locator(".author")).toHaveText("Deleted account");
  await look(alice, "deleted");
  await press(alice, "Find people and rooms");
  await expect(alice.at("[aria-label=People] .name")).toHaveText(["Bob Müller"]);
}

test("a company's first day works as its guide says", async ({ company }) => {
  await play("Sign in to the console", () => signInToConsole(company));
  const [alice, bob, carol] = await play("Join", () => joinAll(company));
  await play("Find each other", () => tellNamesakesApart(company, bob, carol));
  await play("Find each other", () => findEachOther(alice, bob, carol));
  await play("Handle a report", () => handleReport(company.admin, alice, carol));
  await play("Lock out a lost laptop", () => loseLaptop(company, alice, bob));
  await play("Remove a person who leaves", () => leave(company, alice, carol));
});
