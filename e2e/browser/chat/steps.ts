// Steps that the chat page's tests share.

import type { Open } from "../support/fixtures.ts";
import type { Tab } from "../support/tab.ts";

export const LOGIN = "chat#login";
export const NO_LOGIN_INTERVAL = "[sessions]\nlogin_interval_seconds = 0\n";

async function authenticate(tab: Tab, name: string, button: string): Promise<void> {
  await tab.at("#name").fill(name);
  await tab.at("#password").fill("secret");
  await tab.click("#login-form button", button);
  await tab.shows("#connection", "Online");
}

export const logIn = (tab: Tab, name: string) => authenticate(tab, name, "Log in");

/** Returns the new account's address. */
export async function register(tab: Tab, name: string): Promise<string> {
  await authenticate(tab, name, "Register");
  return tab.text("#my-address");
}

/** Loads the page again, which leaves it only what the server and the browser's storage hold. */
export async function revisit(tab: Tab, name: string): Promise<void> {
  await tab.goto("chat");
  await logIn(tab, name);
}

/** Registers each name in a tab of its own. */
export function users(open: Open, names = ["alice", "bob"]): Promise<Tab[]> {
  return Promise.all(
    names.map(async (name) => {
      const tab = await open(LOGIN);
      await register(tab, name);
      return tab;
    }),
  );
}

export async function requestFriend(tab: Tab, address: string): Promise<void> {
  await tab.at("#address").fill(address);
  await tab.click("#add-form button", "Ask to be friends");
}

/** Returns two new friends, each with the other's conversation open. */
export async function friends(open: Open, names = ["alice", "bob"]): Promise<Tab[]> {
  const [alice, bob] = await users(open, names);
  await alice.at("#add-text").fill("it is me");
  await requestFriend(alice, await bob.text("#my-address"));
  await bob.shows("#contacts .about", "asks to be your friend: it is me");
  await bob.click("#contacts button", "Accept");
  return Promise.all(
    [alice, bob].map(async (tab, index) => {
      const peer = names[1 - index];
      await tab.shows("#contacts .name", peer);
      await tab.shows("#contacts .about", "online");
      await choose(tab, peer);
      await tab.shows("#peer", peer);
      return tab;
    }),
  );
}

export const choose = (tab: Tab, contact: string) => tab.click("#contacts .choose", contact);
export const say = (tab: Tab, text: string) => tab.enter("#text", text);
export const receives = (tab: Tab, text: string) => tab.shows("#messages .theirs .text", text);
export const isStored = (tab: Tab) => tab.shows("#messages .mine .meta", "stored as number");
export const numbered = (count: number) => Array.from({ length: count }, (_, index) => `message ${index + 1}.`);

export async function logOut(tab: Tab): Promise<void> {
  await tab.click("#log-out", "Log out");
  await tab.shows("#announcements", "You are logged out.");
}

export async function setStatus(tab: Tab, text: string): Promise<void> {
  await tab.at("#status").fill(text);
  await tab.click("#status-form button", "Set");
}

/** Returns the stream's ID. */
export async function openStream(tab: Tab): Promise<string> {
  await tab.click("#stream summary", "Live stream");
  await tab.click("#stream-create", "Open a stream");
  await tab.shows("#stream-state", "Your stream is open");
  return tab.text("#stream-id");
}

export async function watch(tab: Tab, stream: string): Promise<void> {
  await tab.click("#stream summary", "Live stream");
  await tab.at("#room").fill(stream);
  await tab.click("#stream-subscribe button", "Watch");
  await tab.shows("#stream-state", "You are watching");
}

export async function push(streamer: Tab, watcher: Tab, text: string): Promise<void> {
  await streamer.at("#stream-text").fill(text);
  await streamer.click("#stream-push button", "Push");
  await watcher.shows("#stream-lines li", text);
}
