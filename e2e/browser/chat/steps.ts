// Steps that the chat page's tests share.

import { deflateSync, gzipSync } from "node:zlib";
import * as sdk from "../../../node/clients/typescript/src/index.ts";
import { befriend, NodeWebSocket, webSocketUrl } from "../sdk/steps.ts";
import { expect, type Open } from "../support/fixtures.ts";
import type { Tab } from "../support/tab.ts";

export const LOGIN = "chat#login";

/** The address appears with the last part that loads by itself. Killing the node before that would fail its request. */
async function hasStarted(tab: Tab): Promise<void> {
  await expect(tab.at("body:has(#my-address:not(:empty)) #conversations")).toContainText("Notes to self");
}

async function authenticate(tab: Tab, name: string, button: string, password = "secret"): Promise<void> {
  await tab.at("#name").fill(name);
  await tab.at("#password").fill(password);
  await tab.click("#login button", button);
  await tab.shows("#conversations", "Notes to self");
  await hasStarted(tab);
}

export const logIn = (tab: Tab, name: string) => authenticate(tab, name, "Log in");
export const register = (tab: Tab, name: string, password?: string) => authenticate(tab, name, "Register", password);
export const addressOf = (tab: Tab) => tab.text("#my-address");

/** Presses the button with exactly this accessible name. */
export const press = (tab: Tab, name: string) => tab.page.getByRole("button", { name, exact: true }).click();

/** Presses a button in the topmost menu, form or confirmation. */
export const pick = (tab: Tab, name: string) =>
  tab.at("dialog[open]").last().getByRole("button", { name, exact: true }).click();

export async function reload(tab: Tab): Promise<void> {
  await tab.page.reload();
  await tab.shows("#connection", "Online");
}

/** Waits until the service worker has cached the page. */
export const isInstalled = (tab: Tab) =>
  expect.poll(() => tab.page.evaluate(() => navigator.serviceWorker.controller?.state)).toBe("activated");

/** Returns the names of the databases that hold messages. */
export async function histories(tab: Tab): Promise<string[]> {
  const all = await tab.page.evaluate(() => indexedDB.databases());
  return all.flatMap(({ name }) => (name?.startsWith("tim.history.") ? name : []));
}

/** Registers through the SDK, which is cheaper than the forms. `start` hands the device over to a new tab. */
async function prepareUser(open: Open, name: string) {
  const [url, credentials, id] = [webSocketUrl(open.cluster), { name, password: "secret" }, "web-prepared"];
  await sdk.register(url, credentials);
  const client = new sdk.Client({ url, credentials, device: { id }, extensions: true, WebSocket: NodeWebSocket });
  await client.connect();
  await client.updateProfile({ nickName: name });
  const { credential } = await client.createDeviceCredential();
  const saved = JSON.stringify(
    Object.entries({ "tim.name": name, "tim.device": id, "tim.login": { name, credential } }),
  );
  const initScript = `if (location.host && !localStorage["tim.device"])
    for (const [key, value] of ${saved}) localStorage[key] = JSON.stringify(value)`;
  async function start(hash = ""): Promise<Tab> {
    client.close();
    const tab = await open(`chat${hash}`, { initScript });
    await hasStarted(tab);
    return tab;
  }
  return { client, start };
}

/** Returns a new user for each name, logged in in a tab of its own. */
export const users = (open: Open, names = ["alice", "bob"]) =>
  Promise.all(names.map(async (name) => (await prepareUser(open, name)).start()));

/** Like `users`, through the page's form. */
export function usersByForm(open: Open, names = ["alice", "bob"]): Promise<Tab[]> {
  return Promise.all(
    names.map(async (name) => {
      const tab = await open(LOGIN);
      await register(tab, name);
      return tab;
    }),
  );
}

/** Resolves to the path of the file that `start` downloads. */
export async function download(tab: Tab, start: () => Promise<void>): Promise<string> {
  const event = tab.page.waitForEvent("download");
  await start();
  return (await event).path();
}

/** Fills the open form's text fields in order, and submits it. */
export async function submit(tab: Tab, ...values: string[]): Promise<void> {
  const fields = tab.at("dialog[open]:not(#settings) form:not([aria-busy]) input:not([type])");
  for (const [index, value] of values.entries()) await fields.nth(index).fill(value);
  await fields.first().press("Enter");
}

export async function startNew(tab: Tab, action: string): Promise<void> {
  await press(tab, "New chat");
  await pick(tab, action);
}

export async function requestFriend(tab: Tab, ...values: string[]): Promise<void> {
  await startNew(tab, "Add a friend");
  await submit(tab, ...values);
}

/** Returns two new friends, each with their conversation open. */
export async function friends(open: Open, names = ["alice", "bob"]): Promise<Tab[]> {
  const both = await Promise.all(names.map((name) => prepareUser(open, name)));
  await befriend(both[0].client, both[1].client);
  const tabs = await Promise.all(both.map(({ start }, index) => start(`#account=${both[1 - index].client.account}`)));
  for (const tab of tabs) await tab.shows("#peer-state", "online");
  return tabs;
}

/** Like `friends`, through the page's forms. */
export async function friendsByForm(open: Open, names = ["alice", "bob"]): Promise<Tab[]> {
  const [alice, bob] = await usersByForm(open, names);
  await requestFriend(alice, await addressOf(bob));
  await bob.click("#requests button", "Accept");
  await choose(bob, names[0]);
  for (const tab of [alice, bob]) await tab.shows("#peer-state", "online");
  return [alice, bob];
}

export async function choose(tab: Tab, name: string): Promise<void> {
  await tab.click("#conversations a", name);
  await tab.shows("#peer", name);
}

/** Waits until no dialog covers the field, which `fill` does not. */
export const say = (tab: Tab, text: string) => tab.enter("body:not(:has(:modal)) #conversation textarea", text);

/** Chooses files, and sends them from the preview. */
export async function sendFiles(tab: Tab, files: { name: string; mimeType: string; buffer: Buffer }[]): Promise<void> {
  await tab.at(".composer [type=file]").setInputFiles(files);
  await pick(tab, "Send");
}

export const receives = (tab: Tab, text: string) => tab.shows(".theirs .text", text);
export const message = (tab: Tab, hasText: string) =>
  tab.at(".messages > li").filter({ has: tab.page.locator(".text, .media", { hasText }) });
export const hasReceipt = (tab: Tab, text: string, receipt: string | RegExp) =>
  expect(message(tab, text).locator(".receipt")).toHaveAttribute("title", receipt);
export const numbered = (count: number) => Array.from({ length: count }, (_, index) => `message ${index + 1}.`);

/** Opens a message's menu and presses the buttons in turn. */
export async function actOn(tab: Tab, text: string, ...buttons: string[]): Promise<void> {
  await message(tab, text).locator(".more").click();
  for (const name of buttons) await pick(tab, name);
}

/** Opens the details panel if it is closed. At the tests' width it replaces the thread. */
export async function openDetails(tab: Tab): Promise<void> {
  if (await tab.at("#details").isHidden()) await press(tab, "Details");
}

/** Runs an action of the details panel that needs a confirmation. */
export async function confirmInDetails(tab: Tab, name: string): Promise<void> {
  await openDetails(tab);
  await tab.click("#actions button", name);
  await pick(tab, name);
}

export async function toggle(tab: Tab, name: string): Promise<void> {
  await openDetails(tab);
  await tab.page.getByRole("switch", { name }).click();
  await press(tab, "Close details");
}

export async function createRoom(tab: Tab, topic: string): Promise<string> {
  await startNew(tab, "Create a room");
  await submit(tab, topic);
  await tab.shows("#peer", topic);
  await openDetails(tab);
  return tab.text("#details-id");
}

export async function logOut(tab: Tab): Promise<void> {
  await press(tab, "Account and settings");
  await pick(tab, "Log out");
  await tab.shows("#toast", "You are logged out.");
}

export async function setStatus(tab: Tab, text: string): Promise<void> {
  await press(tab, "Account and settings");
  await tab.enter("#status", text);
  await pick(tab, "Close");
}

/** Returns the stream's ID. */
export async function openStream(tab: Tab): Promise<string> {
  await startNew(tab, "Live drawing");
  await pick(tab, "Start a stream");
  return tab.text("#stream-id");
}

export async function watch(tab: Tab, stream: string): Promise<void> {
  await startNew(tab, "Live drawing");
  await tab.enter("#stream-watched", stream);
  await tab.shows("#stream-state", "You are watching");
}

export async function push(streamer: Tab, watcher: Tab, text: string): Promise<void> {
  await streamer.enter("#stream-text", text);
  await watcher.shows("#stream-lines li", text);
}

/** Returns a square PNG of a few kilobytes. */
export function blankPicture(side: number): Buffer {
  const number = (value: number) => Buffer.from(value.toString(16).padStart(8, "0"), "hex");
  const chunk = (type: string, ...data: Buffer[]) => {
    const body = Buffer.concat([Buffer.from(type), ...data]);
    // A gzip stream ends with the CRC-32 and the size.
    return [number(body.length - 4), body, gzipSync(body).subarray(-8, -4).reverse()];
  };
  return Buffer.concat([
    Buffer.from("89504e470d0a1a0a", "hex"),
    ...chunk("IHDR", number(side), number(side), Buffer.from([1, 0, 0, 0, 0])),
    ...chunk("IDAT", deflateSync(Buffer.alloc(side * (1 + Math.ceil(side / 8))))),
    ...chunk("IEND"),
  ]);
}

/** Returns a second of silence. */
export function wave(): Buffer {
  const header = "52494646 641f0000 57415645 666d7420 10000000 01000100 401f0000 401f0000 01000800 64617461 401f0000";
  return Buffer.concat([Buffer.from(header.replaceAll(" ", ""), "hex"), Buffer.alloc(8000, 128)]);
}
