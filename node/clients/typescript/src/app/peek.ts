// Reads new messages from a second process, without a session: docs/protocols/accounts.md.

import { ConversationList } from "../conversation_list.ts";
import { DeviceKeys, type Host } from "../device_keys.ts";
import type { DeviceStore } from "../device_store.ts";
import { EncryptedMessages } from "../encrypted_messages.ts";
import { rejection, TimError } from "../errors.ts";
import { type ConversationSummary, type Response, toHistoryMessage, toTarget } from "../extension.ts";
import { Failover } from "../failover.ts";
import { httpUrl } from "../http.ts";
import type { ClientOptions } from "../messaging.ts";
import { cancellable, requireFetch } from "../platform.ts";
import { Command, decode, encode, type Payload } from "../wire.ts";
import { checkTimeout } from "./options.ts";
import { readSaved } from "./saved.ts";
import type { AppStorage } from "./storage.ts";
import { chatId, Store } from "./store.ts";

/** The number of recent conversations that are checked, beside the pinned ones. */
const CONVERSATIONS_MAX = 10;
/** The token of this many pages still fits a request. */
const LIST_PAGES_MAX = 5;

export interface PeekOptions extends Pick<ClientOptions, "url" | "credentials" | "device" | "encryption" | "fetch"> {
  storage: AppStorage;
}

/**
 * Returns the recent conversations whose newest message is unread and not stored yet, with decrypted previews. It takes
 * the options of the app's `Messenger`, changes nothing, and works while that is open. After any error, show a generic
 * notification.
 */
export async function peek(options: PeekOptions, timeoutMs: number): Promise<ConversationSummary[]> {
  checkTimeout(timeoutMs);
  return cancellable(undefined, timeoutMs, async (signal) => {
    const { storage, encryption } = options;
    const store = new Store({ read: (prefix) => storage.read(prefix), write: async () => {} }, () => {});
    const { device, chats } = await readSaved(store, options.device?.id);
    if (!device.account) throw new TimError("disconnected", "this device has never logged in; open a Messenger first");
    const host = { account: () => device.account, request: await fetcher(options, device.id, signal) };
    const limits = { listedAsEncrypted: () => undefined, timeoutMs, outboxSize: 1 };
    const keys = encryption && new DeviceKeys(host, copyOf(encryption), device.id);
    const decrypter = keys && new EncryptedMessages(keys, { ...host, ...limits });
    const stored = new Map(chats.map(({ conversation, summary }) => [chatId(conversation), summary]));
    const unread: ConversationSummary[] = [];
    for (const summary of await recent(host)) {
      const [{ conversation, preview }, known] = [summary, stored.get(chatId(summary.conversation))];
      if (summary.unread === 0 || (preview?.mid === known?.preview?.mid && preview?.id === known?.preview?.id))
        continue;
      // Once the device has seen that a conversation is encrypted, the server cannot undo it.
      if (decrypter && (summary.encrypted || known?.encrypted)) {
        const { messages = [] } = await host.request("history", { ...toTarget(conversation), limit: 1 });
        const page = messages.map((item) => toHistoryMessage(item, device.account));
        unread.push({ ...summary, preview: (await decrypter.decryptPage(conversation, page))[0] });
      } else unread.push(summary);
    }
    return unread;
  });
}

/** Returns the pinned conversations and the most recent others. */
async function recent({ account, request }: Host): Promise<ConversationSummary[]> {
  const list = new ConversationList();
  const wanted = () => list.items.filter(({ pinned }) => pinned).length + CONVERSATIONS_MAX;
  list.setAccount(account());
  for (let [pages, more] = [0, true]; more && pages < LIST_PAGES_MAX && list.items.length < wanted(); pages++) {
    const page = await request("conversations", { token: list.token, limit: CONVERSATIONS_MAX });
    list.apply(page);
    more = page.more ?? false;
  }
  return list.items.slice(0, wanted());
}

/** Returns a function that posts one request of command 98, in one attempt. */
async function fetcher(options: PeekOptions, deviceId: string, signal?: AbortSignal): Promise<Host["request"]> {
  const [fetch, url] = [requireFetch(options.fetch), httpUrl(new Failover([options.url].flat()).url, "tim2")];
  const auth = await toAuth(options.credentials, deviceId);
  return async (op, fields) => {
    const body = encode(Command.Extension, { auth, request: { id: 1, op, ...fields } });
    let payload: Payload | undefined;
    try {
      // A redirect could lead the credentials to a plaintext URL.
      const response = await fetch(url, { method: "POST", body, signal, redirect: "error" });
      if (response.status !== 200) throw new Error(`HTTP ${response.status}`);
      const bytes = new Uint8Array(await response.arrayBuffer());
      const frame = bytes.length > 0 ? decode(bytes) : undefined;
      if (frame && frame.command !== Command.Extension) throw new Error("it is not a frame of command 98");
      payload = frame?.payload;
    } catch (cause) {
      throw new TimError("disconnected", `no valid response from ${url}: ${cause}`, { cause });
    }
    if (!payload) throw new TimError("unsupported", "the server cannot fetch without a session; use a TimCluster node");
    if (payload.error) throw rejection(payload);
    return payload as Response;
  };
}

async function toAuth(credentials: PeekOptions["credentials"], deviceId: string): Promise<object> {
  if ("credential" in credentials) {
    return { extend: { "tim.device": deviceId, "tim.credential": credentials.credential } };
  }
  const { name, password: pwd, domain } = credentials;
  // The server refuses a login token here, so the password is preferred.
  if (pwd !== undefined || !("token" in credentials)) return { name, pwd, domain };
  const { token } = credentials;
  return { name, domain, token: typeof token === "function" ? await token() : token };
}

/** Decrypting changes the keys, and only the app may save that. */
function copyOf(store: DeviceStore): DeviceStore {
  return { load: (account) => store.load(account), save: async () => true };
}
