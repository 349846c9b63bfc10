// Usage: app.mjs URL ISSUER_SECRET. An app on the TypeScript layer that keeps its data in the current directory.
// It reads one `[verb, arguments]` per line, and prints one `{result}` or `{error}`. common.txt lists the verbs.

import { createHmac } from "node:crypto";
import { existsSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { basename } from "node:path";
import { createInterface } from "node:readline";
import {
  type AppStorage,
  Messenger,
  type MessengerOptions,
  peek,
  type StorageChange,
  SYSTEM,
  type TimelineItem,
  tabTurn,
} from "../typescript/src/app/index.ts";
import type { Conversation, DeviceStore } from "../typescript/src/index.ts";

const AMPLE_MS = 100_000;
const PING_INTERVAL_MS = 15_000;
const TABS = "app";

interface Settings {
  login?: "callback" | "token";
  firstTokenSeconds?: number;
  issuerFailures?: number;
  durableEvents?: boolean;
}

interface Extras {
  file?: string;
  udtype?: number;
  data?: number[];
  extend?: Record<string, string>;
}

const [url, issuerSecret] = process.argv.slice(2);
const WebSocket = createRequire(import.meta.url)("ws");

// Without periodic pings, only `resume` and `fetch` can find a dead socket. So no step needs a limit on real time.
globalThis.setTimeout = new Proxy(setTimeout, {
  apply: (set, _, [run, ms, ...rest]) => set(run, ms === PING_INTERVAL_MS ? 3_600_000 : ms, ...rest),
});

/** A map that survives SIGKILL. Its file is empty if it is. */
function fileMap(path: string) {
  const entries = new Map<string, string>(JSON.parse((existsSync(path) && readFileSync(path, "utf8")) || "[]"));
  const write = async (changes: StorageChange[]) => {
    for (const [key, value] of changes) value === undefined ? entries.delete(key) : entries.set(key, value);
    writeFileSync(`${path}.new`, entries.size > 0 ? JSON.stringify([...entries]) : "");
    renameSync(`${path}.new`, path);
  };
  return { entries, write };
}

const [store, keys, keychain] = ["store", "keys", "keychain"].map(fileMap);
const storage: AppStorage = {
  read: async (prefix) => [...store.entries].filter(([key]) => key.startsWith(prefix)),
  write: store.write,
};
const encryption: DeviceStore = {
  async load(account) {
    const state = keys.entries.get(account);
    return state === undefined ? undefined : Buffer.from(state, "base64");
  },
  save: (account, state) => keys.write([[account, state && Buffer.from(state).toString("base64")]]).then(() => true),
};

let messenger: Messenger;
let secondWindow: Messenger;
let options: MessengerOptions;
let tokens = 0;

function issueToken(sub: string, { issuerFailures = 0, firstTokenSeconds = 3600 }: Settings): string {
  if (tokens++ < issuerFailures) throw new Error("the issuer is down");
  const iat = Math.floor(Date.now() / 1000);
  const exp = iat + (tokens === 1 ? firstTokenSeconds : 3600);
  const parts = [{ alg: "HS256" }, { iss: "issuer", aud: "chat", sub, iat, exp }];
  const signed = parts.map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".");
  return `${signed}.${createHmac("sha256", issuerSecret).update(signed).digest("base64url")}`;
}

async function open(name: string, settings: Settings = {}): Promise<void> {
  await messenger?.close();
  tokens = 0;
  const { login, durableEvents } = settings;
  const [token, credential] = [() => issueToken(name, settings), keychain.entries.get(name)];
  const own = credential ? { credential } : { name, password: "secret" };
  const credentials = login ? { token: login === "token" ? token() : token } : own;
  const fixed = { url, storage, encryption, WebSocket, listSystem: true, tabs: TABS, timeoutMs: AMPLE_MS };
  options = { ...fixed, credentials, durableEvents };
  messenger = await Messenger.open(options);
}

/** Like the Rust layer, it exchanges the password for a device credential. */
async function login(name: string, settings: Settings = {}): Promise<boolean> {
  await keychain.write([[name, undefined]]);
  await open(name, settings);
  await messenger.online();
  if (!settings.login) {
    const { credential } = await messenger.client.createDeviceCredential();
    await keychain.write([[name, credential]]);
    options.credentials = { credential };
  }
  return messenger.fetch(AMPLE_MS);
}

const toConversation = (chat: string): Conversation =>
  chat === "system" ? SYSTEM : chat.startsWith("#") ? { room: chat.slice(1) } : { account: chat };
const toName = ({ account, room }: Conversation) => (account === SYSTEM.account ? "system" : (account ?? `#${room}`));
const timeline = (chat: string) => messenger.timeline(toConversation(chat));

const shown = new WeakSet<object>();

/** Keeps it on the screen, so that it stays current. */
function show<Value>(view: { subscribe(listener: () => void): unknown; getSnapshot(): Value }): Value {
  if (!shown.has(view)) view.subscribe(() => {});
  shown.add(view);
  return view.getSnapshot();
}

function toItem({ state, mid, from, text, udtype, data, extend, failureCode, joinRequest, ...item }: TimelineItem) {
  const file = (item.attachment ?? item.upload)?.name;
  return {
    state,
    mid: mid || null,
    from,
    text,
    file,
    udtype,
    data: data && [...data],
    extend,
    failureCode,
    joinRequest,
  };
}

function list() {
  return messenger.conversations.getSnapshot().map(({ conversation, topic, preview, unread, encrypted, ...entry }) => {
    const [chat, { account }] = [toName(conversation), conversation];
    const title = account && chat !== "system" ? show(messenger.profile(account)).value?.nickName : topic;
    const unsent = messenger.unsent.getSnapshot().filter((each) => toName(each.conversation) === chat).length;
    return { chat, title, preview: preview?.text, unread, unsent, unlisted: entry.unlisted ?? false, encrypted };
  });
}

async function nextEvent(): Promise<object> {
  const event = await messenger.nextEvent();
  const { position, type } = event;
  if (type === "message") return { position, type, chat: toName(event.conversation), text: event.message.text };
  if (type === "sendFailed") return { position, type, chat: toName(event.conversation) };
  // The Rust layer has no event for the other notices. Its list shows their effects.
  if (type === "notice" && event.notice.type !== "friendRequest") return nextEvent();
  if (type === "notice") return { position, type: event.notice.type, from: event.notice.account };
  return { position, type };
}

const verbs: Record<string, (...values: never[]) => unknown> = {
  open,
  login,
  list,
  event: nextEvent,
  acknowledge: (position: number) => messenger.acknowledge(position),
  suspend: () => messenger.suspend(),
  resume: () => messenger.resume(),
  fetch: (timeoutMs: number = AMPLE_MS) => messenger.fetch(timeoutMs),
  tokens: () => tokens,
  status() {
    const { state, ended, cause, error } = messenger.status.getSnapshot();
    if (error?.name === "StorageError") throw error;
    return ended ?? (state === "reconnecting" || (state === "connecting" && cause) ? "offline" : state);
  },
  async logout(settings?: { discardUnsent?: boolean; timeoutMs?: number }) {
    const result = await messenger.logout({ timeoutMs: AMPLE_MS, ...settings });
    await keychain.write([...keychain.entries.keys()].map((name) => [name, undefined]));
    return result;
  },
  async peek() {
    const unread = await peek(options, AMPLE_MS);
    return unread.map(({ conversation, preview }) => ({ chat: toName(conversation), preview: preview?.text }));
  },
  async "second-window"() {
    secondWindow = await Messenger.open(options);
  },
  async "close-second-window"() {
    await Promise.all([tabTurn(TABS), secondWindow.close()]);
    messenger = await Messenger.open(options);
  },
  "register-push": (address: string) => messenger.registerPush("web", address),
  async "set-up-encryption"(key: string) {
    const isNew = (await messenger.encryption.status()) === "notSetUp";
    await messenger.encryption[isNew ? "create" : "addDevice"](key, "device");
  },
  "has-keys": async () => (await messenger.encryption.status()) === "ready",
  encrypt: (chat: string) => messenger.encryption.enable(toConversation(chat)),
  members: (room: string) => show(messenger.members(room)).value,
  search: async (text: string) => (await messenger.search(text, { limit: 100 })).map((message) => message.text),
  timeline: (chat: string) => show(timeline(chat)).items.map(toItem),
  send(chat: string, text: string, { file, data, ...rest }: Extras = {}) {
    const upload = file === undefined ? undefined : { name: basename(file), bytes: readFileSync(file) };
    return timeline(chat).send({ text, file: upload, data: data && Uint8Array.from(data), ...rest });
  },
  edit: (chat: string, mid: number, text: string) => timeline(chat).edit(mid, text),
  cancel: (chat: string, id: string) => timeline(chat).cancel(id),
  "load-older": (chat: string) => timeline(chat).loadOlder(),
  "mark-read": (chat: string) => timeline(chat).markRead(),
  download: async (chat: string, mid: number, path: string) => writeFileSync(path, await timeline(chat).download(mid)),
};

for await (const line of createInterface({ input: process.stdin })) {
  const [verb, values]: [string, never[]] = JSON.parse(line);
  try {
    console.log(JSON.stringify({ result: await verbs[verb](...values) }));
  } catch (error) {
    console.log(JSON.stringify({ error: String(error) }));
  }
}
process.exit();
