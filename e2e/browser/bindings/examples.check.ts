// The Python and Kotlin examples chat with the page. e2e/bindings/check installs them, and starts the cluster.

import { spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test as base, expect } from "@playwright/test";
import {
  addressOf,
  LOGIN,
  openDetails,
  pick,
  press,
  receives,
  register,
  requestFriend,
  say,
  sendFiles,
} from "../chat/steps.ts";
import { Tab } from "../support/tab.ts";

const directory = process.env.TIM_TEST_PACKAGES ?? "";
const url = process.env.TIM_TEST_URL ?? "";
const FILE = { name: "list.txt", mimeType: "text/plain", buffer: Buffer.from("eggs") };

function startExample(program: string, ...args: string[]) {
  const env = { ...process.env, TIM_STORE_KEY: randomBytes(32).toString("hex"), TIM_PASSWORD: "my-secret" };
  const child = spawn(program, args, { cwd: directory, env, stdio: ["pipe", "pipe", "inherit"] });
  let output = "";
  child.stdout.setEncoding("utf8").on("data", (text) => (output += text));
  return {
    child,
    type: (line: string) => child.stdin.write(`${line}\n`),
    /** Waits for the pattern, and returns its first group. */
    async prints(pattern: RegExp): Promise<string> {
      await expect.poll(() => output).toMatch(pattern);
      return output.match(pattern)?.[1] ?? "";
    },
  };
}

const test = base.extend<{ tab: Tab; start: typeof startExample }>({
  /** A new account that has set up encryption. */
  tab: async ({ page }, use) => {
    const tab = new Tab(page, new URL("/", url.replace("ws", "http")).href);
    await tab.record();
    await tab.goto(LOGIN);
    await register(tab, `user${randomBytes(4).toString("hex")}`, "a long secret");
    await press(tab, "Account and settings");
    await pick(tab, "Set up encryption");
    await page.getByLabel("I have saved it").check();
    await pick(tab, "Set up");
    await tab.shows("#encryption-state", "This device has your keys");
    await pick(tab, "Close");
    await use(tab);
    tab.verify();
  },
  start: async ({ tab: _ }, use) => {
    let example: ReturnType<typeof startExample> | undefined;
    await use((...args) => (example = startExample(...args)));
    example?.child.kill();
  },
});

async function openFriend(tab: Tab): Promise<void> {
  await tab.at("#conversations a").filter({ hasNotText: "Notes to self" }).click();
  await tab.shows("#peer-state", /online|offline/);
}

async function receivedFile(tab: Tab): Promise<string> {
  const [download] = await Promise.all([tab.page.waitForEvent("download"), tab.at(".theirs .download").click()]);
  return readFile(await download.path(), "utf8");
}

test("the Python bot echoes an encrypted message and a file", async ({ tab, start }) => {
  const bot = start("python/bin/python", "bot.py", url, "bot");
  await requestFriend(tab, await bot.prints(/Account: (\S+)\n/));
  await openFriend(tab);
  await openDetails(tab);
  await press(tab, "Encrypt this chat");
  await pick(tab, "Encrypt");
  await press(tab, "Close details");
  await tab.shows("#lock-state", "Encrypted");
  await say(tab, "grüß 👋");
  await receives(tab, "echo: grüß 👋");
  await sendFiles(tab, [FILE]);
  expect(await receivedFile(tab)).toBe("eggs");
});

test("the Kotlin chat exchanges an encrypted message and a file", async ({ tab, start }) => {
  const classes = "kotlin/target/classes:kotlin/target/dependency/*";
  const chat = start("java", "-cp", classes, "ChatKt", url, "kotlin", await addressOf(tab));
  await tab.click("#requests button", "Accept");
  await openFriend(tab);
  chat.type("/encrypt");
  await tab.shows("#lock-state", "Encrypted");
  await writeFile(join(directory, "sent.txt"), "milk");
  chat.type("from Kotlin\n/file sent.txt");
  await receives(tab, "from Kotlin");
  expect(await receivedFile(tab)).toBe("milk");

  await say(tab, "from the page");
  await sendFiles(tab, [FILE]);
  await chat.prints(/friend \(encrypted\): from the page/);
  chat.type(`/save ${await chat.prints(/\[(\d+)] friend \(encrypted\): file list\.txt/)} saved.txt`);
  chat.type("/file missing.txt");
  await chat.prints(/Failed: cannot access a file/);
  expect(await readFile(join(directory, "saved.txt"), "utf8")).toBe("eggs");
  chat.child.stdin.end();
  expect(await once(chat.child, "exit")).toEqual([0, null]);
});
