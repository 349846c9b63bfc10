// The messenger extension's conversation list, history, edits, reactions and files: docs/protocols/messenger.md.

import {
  type DownloadOptions,
  type Resumption,
  rangeOf,
  shortenName,
  sizeOf,
  type UploadOptions,
} from "./attachments.ts";
import type { ConversationList, SavedList } from "./conversation_list.ts";
import { DeviceKeys } from "./device_keys.ts";
import type { DeviceStore } from "./device_store.ts";
import { decryptFile, encryptFile } from "./encrypted_files.ts";
import { EncryptedMessages } from "./encrypted_messages.ts";
import { Encryption } from "./encryption.ts";
import { outdatedMid, TimError } from "./errors.ts";
import {
  type ConversationPage,
  type ConversationSummary,
  type HistoryMessage,
  type HistoryPage,
  type MentionOptions,
  type MentionPage,
  type Preferences,
  type Response,
  required,
  toHistoryMessage,
  toSummary,
  toTarget,
  toWatchedRoom,
} from "./extension.ts";
import { httpUrl } from "./http.ts";
import {
  type Attachment,
  asContent,
  type Content,
  type Conversation,
  conversationId,
  type Edit,
  type EditedContent,
  type Event,
  type Message,
  mentionsAccount,
  newMessageId,
  OdType,
  type Outgoing,
  type ReactionChange,
  toEdit,
  toMessage,
  toReactionChange,
  toWire,
} from "./model.ts";
import { isNetworkId, Network } from "./network.ts";
import { abortReason, type Bytes, clock, type Fetch, requireFetch } from "./platform.ts";
import { Session, type SessionOptions } from "./session.ts";
import { ShortTokens } from "./short_tokens.ts";
import { Synchronizer } from "./synchronizer.ts";
import { get, put } from "./transfers.ts";
import { Command, toMillis } from "./wire.ts";

const PAGE_SIZE = 100;
const TYPING_INTERVAL_MS = 3000;
const CONTENT_WITHHELD = "tim.content_withheld";
const BINARY = "application/octet-stream";

export interface ClientOptions extends SessionOptions {
  /** Keeps `conversations` current, starting from an earlier `exportConversations()` if given. Implies `extensions`. */
  sync?: boolean | SavedList;
  /** Turns end-to-end encryption on, with this store for the device's keys. Needs `device.id`. Implies `extensions`. */
  encryption?: DeviceStore;
}

/** An upload that the server has granted. */
export interface Reservation {
  attachment: Attachment;
  path: string;
  resumable?: boolean;
  /** The file, or its ciphertext. */
  content: Blob | Bytes;
}

export class Messaging extends Session {
  /** Whether a sync that fails because of one database still updates the conversations of the others. */
  protected readonly allowsPartialLists?: true;
  protected onListSynced = () => {};
  #hasExtensions: boolean;
  #fetch?: Fetch;
  #synchronizer: Synchronizer;
  #lastRequestId = 0;
  #lastTyping?: { id: string; at: number };
  /** Set with the option `encryption`. */
  protected readonly e2ee?: { keys: DeviceKeys; messages: EncryptedMessages; api: Encryption; network: Network };

  constructor({ sync, encryption, ...options }: ClientOptions) {
    const extensions = Boolean(options.extensions || sync || encryption);
    const saved = sync && typeof sync === "object" ? sync : undefined;
    super({ ...options, extensions }, saved?.account ? (saved.rewindEpoch ?? 0) : undefined);
    this.#hasExtensions = extensions;
    this.#fetch = options.fetch;
    const tokens = new ShortTokens((token) =>
      this.request("conversations", {
        token,
        limit: PAGE_SIZE,
        allowPartial: this.allowsPartialLists,
        shortToken: true,
      }),
    );
    this.on("state", () => tokens.reset());
    this.#synchronizer = new Synchronizer(
      {
        // A guest has no list.
        fetch: async (token) => (this.state === "online" && !this.account ? {} : tokens.fetch(token)),
        changed: (items) => this.notify(["conversations", items]),
        completed: () => this.onListSynced(),
        failed: (error) => this.notify(["error", error]),
      },
      saved,
    );
    this.on("state", ({ state }) => state === "online" && this.#synchronizer.setAccount(this.account));
    if (sync) this.#syncOnEvents(this.#synchronizer);
    if (encryption) this.e2ee = this.#setUpEncryption(encryption, { ...options, extensions }, Boolean(sync));
  }

  /** The account's identity, its devices, and trust in contacts. */
  get encryption(): Encryption {
    if (!this.e2ee) throw new TimError("unsupported", "end-to-end encryption needs the option encryption");
    return this.e2ee.api;
  }

  /** The account's address in a network of clusters. */
  get network(): Network {
    if (!this.e2ee) throw new TimError("unsupported", "the network needs the option encryption");
    return this.e2ee.network;
  }

  /** Whether `send` encrypts to this conversation. Once this device knows that it does, the server cannot undo it. */
  async isEncrypted(conversation: Conversation): Promise<boolean> {
    return (await this.e2ee?.messages.isEncrypted(conversation)) ?? false;
  }

  /** Pinned first, then by latest activity. With the option `sync` it stays current, and each change is a new array. */
  get conversations(): readonly ConversationSummary[] {
    return this.#synchronizer.list.items;
  }

  protected syncedList(): ConversationList {
    return this.#synchronizer.list;
  }

  protected refetchList(): void {
    this.#synchronizer.refetch();
  }

  /** Fetches the changes to `conversations` now. */
  syncConversations(): Promise<void> {
    return this.#synchronizer.sync();
  }

  /** Returns the list as of the last sync, to be passed as the option `sync` later. It contains message previews. */
  exportConversations(): SavedList {
    return { ...this.#synchronizer.list.save(), rewindEpoch: this.rewindEpoch };
  }

  /** Returns the conversations that `token` does not cover, for applications that keep their own list. */
  async conversationPage({ token, limit }: { token?: string; limit?: number } = {}): Promise<ConversationPage> {
    const page = await this.request("conversations", { token, limit });
    const conversations = (page.conversations ?? []).map((wire) => toSummary(wire, this.account));
    return { conversations, removed: page.removed ?? [], token: page.token ?? "", more: page.more ?? false };
  }

  /** Fetches all conversations except archived rooms, including hidden ones if the server can list them. */
  allConversations(): Promise<ConversationSummary[]> {
    return this.#fetchList();
  }

  /** Fetches the rooms that the backend has archived, which no other list has. */
  async archivedRooms(): Promise<ConversationSummary[]> {
    // A server of 0.8.0 ignores the field, and returns the usual list.
    return (await this.#fetchList(true)).filter(({ archived }) => archived);
  }

  async #fetchList(archived?: true): Promise<ConversationSummary[]> {
    const all = new Map<string, ConversationSummary>();
    let page: Response = {};
    do {
      page = await this.request("conversations", {
        token: page.token,
        limit: PAGE_SIZE,
        includeHidden: true,
        archived,
      });
      for (const key of page.removed ?? []) all.delete(key);
      for (const wire of page.conversations ?? []) all.set(wire.key, toSummary(wire, this.account));
    } while (page.more);
    return [...all.values()];
  }

  /**
   * Returns messages with their edits and reactions. Pass at most one of `before` and `after`, an exclusive `mid`.
   * With `countReactions`, a message with many reactions lists only a few, and has `moreReactions`.
   */
  async historyPage(
    conversation: Conversation,
    {
      before,
      after,
      limit,
      countReactions,
    }: { before?: number; after?: number; limit?: number; countReactions?: boolean } = {},
  ): Promise<HistoryPage> {
    return this.#page("history", conversation, { mid: before, after, limit, countReactions });
  }

  /** Returns the message `mid`, unless it is erased or hidden from this account. */
  async fetchMessage(conversation: Conversation, mid: number): Promise<HistoryMessage | undefined> {
    const [message] = (await this.historyPage(conversation, { before: mid + 1, limit: 1 })).messages;
    return message?.mid === mid ? message : undefined;
  }

  /** Pins or unpins a message for everybody in the conversation. */
  async pinMessage(conversation: Conversation, mid: number, pinned = true): Promise<void> {
    await this.request("pinMessage", { ...toTarget(conversation), mid, pinned });
  }

  /** Returns the pinned messages, newest first. */
  async pins(conversation: Conversation): Promise<HistoryMessage[]> {
    const pinned: HistoryMessage[] = [];
    for (;;) {
      const { messages, more } = await this.#page("pins", conversation, { mid: pinned.at(-1)?.mid });
      pinned.push(...messages);
      if (!more || messages.length === 0) return pinned;
    }
  }

  /** Returns the messages that mention this account, seen or not, also in encrypted conversations. */
  async mentions({ conversation, token, limit }: MentionOptions = {}): Promise<MentionPage> {
    const page = await this.request("mentions", { ...(conversation && toTarget(conversation)), token, limit });
    const messages: HistoryMessage[] = [];
    for (const item of page.messages ?? []) {
      const message = toHistoryMessage(item, this.account);
      messages.push(...((await this.e2ee?.messages.decryptPage(message.conversation, [message])) ?? [message]));
    }
    return { messages, next: page.more ? page.token : undefined };
  }

  /** Removes the conversation from this account's list until it has a message after `mid`, by default the newest. */
  async hide(conversation: Conversation, mid?: number): Promise<void> {
    await this.request("hide", { ...toTarget(conversation), mid });
  }

  /** Hides the messages up to `mid`, by default the newest, from this account on all of its devices. This is final. */
  async clearHistory(conversation: Conversation, mid?: number): Promise<void> {
    const target = toTarget(conversation);
    mid ??= (await this.request("history", { ...target, limit: 1 })).messages?.[0]?.message.mid;
    if (mid !== undefined) await this.request("clearHistory", { ...target, mid });
  }

  /** Replaces the text, data, `extend` and `addedMentions` of a message that this account sent. */
  async edit(conversation: Conversation, mid: number, content: string | EditedContent): Promise<Edit> {
    const { text, data, extend, addedMentions } = asContent(content);
    const edit = toEdit(await this.#annotate(conversation, OdType.Edit, { text, data, extend, addedMentions }, mid));
    this.#synchronizer.edited(conversation, mid);
    const { [CONTENT_WITHHELD]: _, ...keys } = edit.extend ?? {};
    return { ...edit, extend: Object.keys(keys).length > 0 ? keys : undefined };
  }

  /** Sets this account's reaction to a message. An empty text removes it. */
  async react(conversation: Conversation, mid: number, text: string): Promise<ReactionChange> {
    return toReactionChange(await this.#annotate(conversation, OdType.Reaction, { text }, mid));
  }

  /** Advances this account's read position, on all of its devices. With an empty `checkpoint`, an unread mark stays. */
  async markRead(conversation: Conversation, mid: number, checkpoint?: string): Promise<void> {
    await this.request("read", { ...toTarget(conversation), mid, checkpoint });
    this.#synchronizer.read(conversation, this.account, mid, this.account);
  }

  /** Returns the newest `mid` that each member has read. */
  async receipts(conversation: Conversation): Promise<Map<string, number>> {
    const positions = new Map<string, number>();
    let page: Response = {};
    do {
      page = await this.request("receipts", { ...toTarget(conversation), token: page.token, limit: PAGE_SIZE });
      for (const { account, mid } of page.receipts ?? []) positions.set(account, mid);
    } while (page.more);
    return positions;
  }

  /** Omitted fields keep their values. So do those that have changed since the server returned `checkpoint`. */
  async setPreferences(
    conversation: Conversation,
    { pinned, muted, markedUnread }: Preferences,
    checkpoint?: string,
  ): Promise<void> {
    await this.request("preferences", { ...toTarget(conversation), pinned, muted, markedUnread, checkpoint });
    this.#synchronizer.predict(conversation, { preferences: { pinned, muted, markedUnread } });
  }

  /** Call it on each keystroke: it sends at most every 3 s. Returns false if this client is offline. */
  sendTyping(conversation: Conversation): boolean {
    if (this.state !== "online") return false;
    const [id, at] = [conversationId(conversation), clock()];
    if (this.#lastTyping?.id === id && at - this.#lastTyping.at < TYPING_INTERVAL_MS) return true;
    this.#lastTyping = { id, at };
    return this.post(Command.Extension, { id: ++this.#lastRequestId, op: "typing", ...toTarget(conversation) });
  }

  /**
   * Names the conversation that the app shows, if any. This connection then receives other accounts' `typing` and `read`
   * events only for it and for direct conversations. Repeat it after each login, and fetch a room's `receipts` after it.
   * A node of 0.8.0 rejects it, and keeps sending all events.
   */
  async watch(conversation?: Conversation): Promise<void> {
    await this.request("watch", { room: toWatchedRoom(conversation) });
  }

  /** Uploads a file for one message in this conversation. Pass the result to `send` as `attachment`. */
  async upload(conversation: Conversation, file: Blob | Uint8Array, options: UploadOptions = {}): Promise<Attachment> {
    return this.transfer(await this.reserve(conversation, file, options), options);
  }

  /** Encrypts the file if the conversation is encrypted, and requests its upload. */
  protected async reserve(
    conversation: Conversation,
    file: Blob | Uint8Array,
    options: UploadOptions,
  ): Promise<Reservation> {
    if (options.signal?.aborted) throw abortReason(options.signal);
    requireFetch(this.#fetch);
    // React Native cannot make a `Blob` from bytes. They are copied, because the caller may reuse its buffer.
    const content = ArrayBuffer.isView(file) ? new Uint8Array(file) : file;
    const { name: fileName, type = "" } = content as Partial<File>;
    // The server accepts no parameters, such as a charset.
    const { mediaType = type.replace(/\s*;.*/, "") } = options;
    const name = shortenName(options.name ?? (fileName || "file"));
    if (!(await this.isEncrypted(conversation))) return this.#grant(conversation, content, name, mediaType);
    const encrypted = await encryptFile(new Blob([content]), name, mediaType || BINARY, options.signal);
    const reservation = await this.#grant(conversation, encrypted.blob, "encrypted", BINARY);
    return { ...reservation, attachment: { ...encrypted.description, id: reservation.attachment.id } };
  }

  protected async transfer(reservation: Reservation, options: UploadOptions & Resumption): Promise<Attachment> {
    const { attachment, path, resumable, content } = reservation;
    const url = () => this.#urlOf(path);
    await put(url(), content, { ...options, fetch: this.#fetch }, this.timeoutMs, resumable ? url : undefined);
    return attachment;
  }

  /**
   * Reserves an upload for another HTTP or tus client, which sends the content to `url`. Then pass the result to `send`
   * as `attachment`. It fails in an encrypted conversation, because only `upload` encrypts.
   */
  async uploadUrl(
    conversation: Conversation,
    { name, size, mediaType }: { name: string; size: number; mediaType?: string },
  ): Promise<Attachment & { url: string; expiresAt: number; resumable?: boolean }> {
    if (await this.isEncrypted(conversation)) {
      const text = "the conversation is encrypted, and the server could read this file; call upload instead";
      throw new TimError("encryption", text, { reason: "plainAttachment" });
    }
    return this.#access("upload", { ...toTarget(conversation), name: shortenName(name), size, mediaType });
  }

  /**
   * Returns a message's attachment with a temporary URL, as for an `<img>`. The URL includes its credential.
   * For an encrypted file, it describes the ciphertext.
   */
  downloadUrl(conversation: Conversation, mid: number): Promise<Attachment & { url: string; expiresAt: number }> {
    return this.#access("download", { ...toTarget(conversation), mid });
  }

  /** Returns the content of a message's attachment, or a range of it. */
  async download(
    conversation: Conversation,
    mid: number,
    options: DownloadOptions = {},
  ): Promise<Uint8Array<ArrayBuffer>> {
    requireFetch(this.#fetch);
    const [midsHold, fetch] = [this.watchMids(), this.#fetch];
    const message = (await this.isEncrypted(conversation)) ? await this.fetchMessage(conversation, mid) : undefined;
    if (message?.unreadable) throw new TimError("encryption", message.unreadable.explanation, message.unreadable);
    const { url, size } = await this.downloadUrl(conversation, mid);
    if (!midsHold()) throw outdatedMid();
    if (!message?.encrypted) return get(url, size, { ...options, fetch }, this.timeoutMs);
    const attachment = required(message.attachment, "attachment");
    const range = rangeOf(options, attachment.size);
    const bytes = await decryptFile(attachment, size, () =>
      get(url, size, { signal: options.signal, fetch }, this.timeoutMs),
    );
    return range[1] - range[0] === bytes.length ? bytes : bytes.slice(...range);
  }

  /** Sends a stored message, an edit or a reaction, and returns its echo. */
  protected async submit(to: Conversation, outgoing: Outgoing): Promise<Message> {
    const { odType, content, mid, id } = outgoing;
    // An encrypted reply's frame does not show its target, and may be built long after this call.
    const [hasMid, midsHold] = [(mid ?? content.replyTo) !== undefined, this.watchMids()];
    let stored: { message: Message; midHolds: () => boolean } | undefined;
    const submit = async (frame: Content) => {
      if (hasMid && !midsHold()) throw outdatedMid();
      const payload = { ...toWire(to, odType, frame), mid, id: id ?? Number(newMessageId()) };
      const [echo = {}] = await this.call({ kind: "message", command: Command.Message, payload, hasMid });
      stored = { message: toMessage(echo, this.account), midHolds: this.watchMids() };
      return stored.message;
    };
    const original = () => this.fetchMessage(to, mid ?? 0);
    const message = await (this.e2ee?.messages.send(to, outgoing, submit, original) ?? submit(content));
    if (stored?.midHolds()) this.#synchronizer.message(stored.message, this.account);
    else this.#synchronizer.invalidate();
    return message;
  }

  protected rewound(): void {
    this.#synchronizer.rewound();
  }

  /** In a room with hidden history, edits arrive without content. Only members who may read the message can fetch it. */
  protected async complete(event: Event): Promise<Event | undefined> {
    if (event[0] === "message") {
      // The list follows the server, which sees neither the text nor the mentions inside a ciphertext.
      try {
        return this.e2ee ? await this.e2ee.messages.decryptEvent(event) : event;
      } finally {
        this.#synchronizer.message(event[1], this.account);
      }
    }
    if (event[0] === "edited" || event[0] === "reaction") {
      const { conversation, mid } = event[1];
      if (mid <= (this.#synchronizer.list.get(conversation)?.clearedMid ?? 0)) return undefined;
    }
    // Only the server knows the position of a mention that an edit adds.
    if (event[0] === "edited" && mentionsAccount(event[1], this.account)) this.#synchronizer.invalidate();
    if (event[0] !== "edited" || !event[1].extend?.[CONTENT_WITHHELD]) {
      return this.e2ee ? this.e2ee.messages.decryptEvent(event) : event;
    }
    const { conversation, mid } = event[1];
    try {
      const message = await this.fetchMessage(conversation, mid);
      if (!message) return undefined;
      if (message.addedMentions) this.#synchronizer.invalidate();
      const { editedAt: timestamp = event[1].timestamp, editedAtNs: timestampNs = event[1].timestampNs } = message;
      return ["edited", { ...toEdit(message), timestamp, timestampNs }];
    } catch (error) {
      // This account has left the room since, or a `rewind` event follows.
      if (error instanceof TimError && error.kind === "rejected" && !error.temporary) return undefined;
      throw error;
    }
  }

  async #page(op: string, conversation: Conversation, fields: object): Promise<HistoryPage> {
    const { messages = [], more = false } = await this.request(op, { ...toTarget(conversation), ...fields });
    const page = messages.map((item) => toHistoryMessage(item, this.account));
    return { messages: (await this.e2ee?.messages.decryptPage(conversation, page)) ?? page, more };
  }

  async #grant(
    conversation: Conversation,
    content: Blob | Bytes,
    name: string,
    mediaType: string,
  ): Promise<Reservation> {
    const fields = { ...toTarget(conversation), name, mediaType, size: sizeOf(content) };
    const granted = required((await this.request("upload", fields)).attachment, "attachment");
    const { path, resumable, expiresAt: _, ...attachment } = granted;
    return { attachment, path, resumable, content };
  }

  #setUpEncryption(store: DeviceStore, options: SessionOptions, isSyncing: boolean) {
    const deviceId = options.device?.id;
    if (!deviceId) throw new TypeError("the option encryption needs device.id, a stable ID of this device");
    const host = {
      account: () => this.account,
      request: (op: string, fields?: object) => this.request(op, fields),
      listedAsEncrypted: (conversation: Conversation) => {
        const { list } = this.#synchronizer;
        // A room with an audience is plain, and the server would refuse a watcher's question.
        if (list.ignores(conversation)) return false;
        return isSyncing ? list.get(conversation)?.encrypted : undefined;
      },
      timeoutMs: this.timeoutMs,
      outboxSize: this.outboxSize,
    };
    const keys = new DeviceKeys(host, store, deviceId);
    const messages = new EncryptedMessages(keys, host);
    const api = new Encryption(keys, host, (conversation) => messages.markEncrypted(conversation));
    const network = new Network(keys, host, store);
    this.on("state", () => {
      if (!isNetworkId(this.account)) return;
      this.followStandby(async (session) =>
        (await import("./standby.ts")).follow({ ...session, ...host, client: this, options, keys, network, store }),
      );
    });
    this.on("state", async ({ state }) => {
      try {
        if (state === "online") await keys.refresh();
      } catch (error) {
        if (error instanceof TimError && this.state !== "closed") this.notify(["error", error]);
      }
    });
    this.on("keys", async () => {
      // Listing the devices reads the vault. A sync could write it, and so cause this event on the other device again.
      // The next login repeats a failure.
      if (await keys.exist()) await keys.run("devices").catch(() => {});
    });
    this.repairAfterRewinds(() => keys.rewound());
    return { keys, messages, api, network };
  }

  #annotate(to: Conversation, odType: number, content: Content, mid: number): Promise<Message> {
    if (!this.#hasExtensions) throw new TimError("unsupported", "edits and reactions need the option extensions: true");
    requireIntegers({ mid });
    return this.submit(to, { odType, content, mid });
  }

  /** Sends a request of command 98. */
  protected async request(op: string, fields: object = {}): Promise<Response> {
    requireIntegers(fields);
    const payload = { id: ++this.#lastRequestId, op, ...fields };
    const [response] = await this.call({ kind: "extension", command: Command.Extension, payload });
    return response as Response;
  }

  async #access(op: string, fields: object): Promise<Attachment & { url: string; expiresAt: number }> {
    const { path, expiresAt, ...attachment } = required((await this.request(op, fields)).attachment, "attachment");
    return { ...attachment, url: this.#urlOf(path), expiresAt: toMillis(expiresAt) };
  }

  #urlOf(path: string): string {
    return httpUrl(this.url, `./${path.replace(/^\//, "")}`);
  }

  /** These handlers run before the application's, which therefore see the updated list. */
  #syncOnEvents(synchronizer: Synchronizer): void {
    this.on("state", ({ state }) => (state === "online" ? synchronizer.start() : synchronizer.stop()));
    this.on("edited", ({ conversation, mid }) => synchronizer.edited(conversation, mid));
    this.on("read", ({ conversation, account, mid }) => synchronizer.read(conversation, account, mid, this.account));
    this.on("notice", () => synchronizer.invalidate());
    for (const name of ["changed", "revoked", "burned", "gap"] as const)
      this.on(name, ({ conversation }) => synchronizer.invalidate(conversation));
  }
}

/** The server could not decode another number, and so could not name the request in its response. */
function requireIntegers(fields: object): void {
  for (const [name, value] of Object.entries(fields)) {
    const max = name === "limit" ? 2 ** 31 - 1 : Number.MAX_SAFE_INTEGER;
    if (typeof value === "number" && !(Number.isInteger(value) && value >= 0 && value <= max)) {
      throw new RangeError(`${name} must be an integer from 0 to ${max}; got ${value}`);
    }
  }
}
