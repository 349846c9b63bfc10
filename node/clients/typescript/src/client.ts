// The operations of the tim protocol, one method each, and those that combine several requests.

import { isMeantAsAddress, readAddress, toAccount } from "./address.ts";
import { withoutBlocked } from "./blocks.ts";
import { outdatedMid, streamStopped, TimError } from "./errors.ts";
import { exportLines } from "./export.ts";
import { required, toTarget } from "./extension.ts";
import { type ForwardOptions, forwardedContent } from "./forward.ts";
import { Management } from "./management.ts";
import { collect, MessageWriter, type StreamOptions } from "./message_writer.ts";
import type { ClientOptions } from "./messaging.ts";
import {
  asContent,
  BACKEND,
  type Content,
  type Conversation,
  checkMessageId,
  type Event,
  type GrowingMessage,
  type Message,
  newMessageId,
  OdType,
  type Presence,
  type Profile,
  type Room,
  toMessage,
  toProfile,
  toRoom,
  toWire,
} from "./model.ts";
import { isNetworkId } from "./network.ts";
import { CHANGE_PASSWORD, type JobKind } from "./outbox.ts";
import type { PrivateContacts } from "./private_contacts.ts";
import { type SearchOptions, type SearchPage, search } from "./search.ts";
import { Command, type Payload, toBase64 } from "./wire.ts";

/** `rtype` of command 41. */
const Business = {
  Friends: 1,
  Rooms: 2,
  Members: 3,
  AddFriend: 4,
  RemoveFriend: 6,
  Block: 7,
  CreateRoom: 8,
  Join: 9,
  RejectJoin: 11,
  AddMember: 12,
  RemoveMember: 13,
  BlockRoom: 14,
  Ban: 15,
  Leave: 16,
  Dissolve: 17,
  Blocked: 18,
  BlockedRooms: 19,
  Banned: 20,
} as const;

/** `ntype` of command 42. */
const Nodes = { Profiles: 4, Rooms: 5, UpdateProfile: 6, UpdateRoom: 7 } as const;

/** `rtype` of command 22. */
const VirtualRoom = { Create: 1, Remove: 2, Allow: 3, Disallow: 4, Subscribe: 5, Unsubscribe: 6 } as const;

/** How long `deleteAccount` waits for the vault. */
const VAULT_WAIT_MS = 5000;

/** A session of one account. Add handlers with `on`, then call `connect`. Calls fail with a `TimError`. */
export class Client extends Management {
  #subscriptions = new Set<string>();
  #WebSocket: ClientOptions["WebSocket"];
  #privateContacts?: Promise<PrivateContacts>;
  #blocked: string[] = [];
  /** The request for `#blocked`, until that may have changed. */
  #blockedLoaded?: Promise<unknown>;
  #hasBlocked = (account: string) => this.hasBlocked(account);

  constructor(options: ClientOptions) {
    super(options);
    this.#WebSocket = options.WebSocket;
    this.on("state", ({ state }) => {
      this.#blockedLoaded = undefined;
      if (state === "online") this.#resubscribe();
    });
    this.on("changed", ({ conversation }) => {
      if (conversation?.room) return;
      this.#blockedLoaded = undefined;
      // A block may remove mentions from the list, and its end may bring them back.
      if (this.#hasMentions() || this.#blocked.length > 0) void this.#loadBlocked();
    });
  }

  /**
   * Resolves once the message is stored. It is resent after reconnects and temporary errors, and stored only once.
   * With an `id`, such as `newMessageId()` returns, the same holds if you repeat the call with the same content.
   */
  async send(to: Conversation, content: string | Content, { id }: { id?: string | number } = {}): Promise<Message> {
    checkMessageId(id);
    return this.submit(to, { odType: OdType.Message, content: asContent(content), id: id ? Number(id) : undefined });
  }

  /** Starts a message that grows on online devices. In an encrypted conversation, only `finish` sends anything. */
  async startMessage(to: Conversation, { replyTo, mentions, extend }: StreamOptions = {}): Promise<MessageWriter> {
    const [id, content] = [newMessageId(), { replyTo, mentions, extend }];
    const midsHold = this.watchMids();
    const checkReply = () => {
      if (replyTo !== undefined && !midsHold()) throw outdatedMid();
    };
    if (await this.isEncrypted(to)) {
      const send = async (text: string) => {
        checkReply();
        return (await this.send(to, { ...content, text }, { id })).mid;
      };
      return new MessageWriter(id, collect(send));
    }
    checkReply();
    const messageId = Number(id);
    await this.request("startMessage", {
      ...toTarget(to),
      messageId,
      extend: toWire(to, OdType.Message, content).extend,
    });
    const end = async (op: string, offset?: number) =>
      (await this.request(op, { messageId, offset }).finally(() => this.writers.delete(id))).mid;
    return new MessageWriter(id, {
      append: (offset, text) => this.request("appendMessage", { messageId, offset, text }),
      finish: async (offset) => required(await end("finishMessage", offset), "mid"),
      // A stream ends with its connection.
      abort: async () => (this.writers.has(id) ? end("abortMessage") : undefined),
      stopped: new Promise((resolve) => this.writers.set(id, (account) => resolve(streamStopped(account)))),
    });
  }

  /**
   * Streams a message, and resolves once it is stored. If `pieces` fails or a reader stops the message (`TIM-P180`), it is
   * stored as incomplete, and the call rejects at once.
   */
  async streamMessage(
    to: Conversation,
    pieces: AsyncIterable<string> | Iterable<string>,
    options?: StreamOptions,
  ): Promise<{ id: string; mid: number }> {
    const writer = await this.startMessage(to, options);
    const copy = async () => {
      for await (const piece of pieces) await writer.write(piece);
    };
    try {
      const stop = await Promise.race([copy(), writer.stopped]);
      if (stop) throw stop;
      return await writer.finish();
    } catch (error) {
      // If this fails too, the server's idle timeout ends the stream.
      await writer.abort().catch(() => {});
      throw error;
    }
  }

  /**
   * Stops a growing message. Its text so far is stored as incomplete, and its writer is notified. In a room, that needs a
   * leader, the writer's account, or the author of the message that it replies to.
   */
  async stopStream({ conversation, from, id }: Pick<GrowingMessage, "conversation" | "from" | "id">): Promise<void> {
    if (!/^-?[1-9]\d{0,18}$/.test(id)) throw new RangeError(`id must be that of a growing message; got ${id}`);
    await this.request("stopMessage", { ...toTarget(conversation), account: from, messageId: id });
  }

  /** Sends a copy of a message and its file, without its reply target and mentions. */
  async forward(from: Conversation, mid: number, to: Conversation, options?: ForwardOptions): Promise<Message> {
    const { peer: toPeer, room: toRoom } = toTarget(to);
    const copy = async () => {
      const { attachment } = await this.request("copyAttachment", { ...toTarget(from), mid, toPeer, toRoom });
      return required(attachment, "attachment").id;
    };
    const midsHold = this.watchMids();
    const content = await forwardedContent(this, { ...options, from, mid, to }, copy);
    if (!midsHold()) throw outdatedMid();
    return this.send(to, content);
  }

  /**
   * Finds the messages that have each word of `text` in their text or file name, ignoring case, accents and width.
   * Encrypted conversations are searched on this device. The server sees `text`, unless `conversation` is one of them.
   */
  search(text: string, options?: SearchOptions): Promise<SearchPage> {
    const messages = this.e2ee?.messages;
    const request = (fields: object) => this.request("search", fields);
    return search(this, { request, decryptPage: messages?.decryptPage.bind(messages) }, text, options);
  }

  /** Sends a message to online devices only, without storing it. Returns false if this client is offline. */
  sendTransient(to: Conversation, content: string | Content): boolean {
    return this.post(Command.Message, toWire(to, OdType.Transient, asContent(content)));
  }

  /** Erases a message that this account sent, or in a room that it leads, one from a member of lower rank. */
  async revoke(conversation: Conversation, mid: number): Promise<void> {
    await this.call({
      kind: "write",
      command: Command.Revoke,
      payload: { ...toWire(conversation, OdType.Revoke), mid },
    });
  }

  /** Erases a direct message that this account received. */
  async burn(conversation: Conversation, mid: number): Promise<void> {
    await this.call({ kind: "write", command: Command.Burn, payload: { ...toWire(conversation, OdType.Burn), mid } });
  }

  /** Yields messages, newest first, and fetches pages as needed. `before` is an exclusive `mid`. */
  async *history(conversation: Conversation, { before = Infinity, pageSize = 50 } = {}): AsyncGenerator<Message> {
    const { account, room } = conversation;
    const of = account === undefined ? { rtype: 2, node: room } : { rtype: 1, node: toAccount(account) };
    for (;;) {
      // A page starts with the message at `reqInt`, which is dropped here.
      const payload = {
        ...of,
        reqInt: before === Infinity ? 0 : before,
        reqInt2: Math.min(Math.max(pageSize, 1) + 1, 100),
      };
      const frames = await this.call({ kind: "query", command: Command.History, payload });
      const page = frames.flatMap((frame) => frame.messageList ?? []).map((wire) => toMessage(wire, this.account));
      const older = page.filter(({ mid }) => mid < before);
      if (older.length === 0) return;
      before = Math.min(...older.map(({ mid }) => mid));
      yield* (await this.e2ee?.messages.decryptPage(conversation, older)) ?? older;
    }
  }

  /** Loads the code of private contacts, and receives their messages from then on. Call it after `connect`. */
  async privateContacts(): Promise<PrivateContacts> {
    const keys = this.e2ee?.keys;
    if (!keys) throw new TimError("unsupported", "private contacts need the option encryption");
    if (!this.account) throw new TimError("disconnected", "private contacts need a login; await connect() first");
    this.#privateContacts ??= import("./private_contacts.ts").then(
      ({ PrivateContacts }) =>
        new PrivateContacts(
          this,
          keys,
          this.#WebSocket ?? WebSocket,
          (event) => this.notify(event),
          this.#hasBlocked,
        ).start(),
      (cause) => {
        this.#privateContacts = undefined;
        throw new TimError("disconnected", `cannot load the code of private contacts: ${cause}`, { cause });
      },
    );
    return this.#privateContacts;
  }

  /** Whether this device has keys and the account has private contacts. It does not load their code. */
  async hasPrivateContacts(): Promise<boolean> {
    const keys = this.e2ee?.keys;
    if (!keys || !(await keys.exist()) || (await keys.run<string>("sync")) !== "ready") return false;
    return (await keys.run<unknown[]>("privateContacts")).length > 0;
  }

  /**
   * Yields the lines of an export: the profile, contacts, rooms and all messages, decrypted. `name` is the login name.
   * Rooms that the account has left need an administrator's export.
   */
  exportAccount(name?: string): AsyncGenerator<string> {
    return exportLines(this, name, this.e2ee?.keys);
  }

  /**
   * Deletes the account and its sent messages, closes the client, and then deletes its mailboxes, for at most 15 s, and
   * this device's keys. Mailboxes that remain are an `error` event. A server with an external user database also needs
   * the login `name`.
   */
  async deleteAccount(password: string, name?: string): Promise<void> {
    const keys = this.e2ee?.keys;
    // The vault has the other devices' contacts. If it cannot be read, this device's copy has to do.
    if (keys) await settledWithin(VAULT_WAIT_MS, keys.refresh());
    // The account goes first, so that a refusal loses nothing and no other device replaces a deleted mailbox.
    await this.request("deleteAccount", { password, name });
    this.close();
    if (!keys || !(await keys.exist())) return;
    try {
      const { deleteMailboxes } = await import("./mailbox_connections.ts");
      await deleteMailboxes(keys, this.#WebSocket ?? WebSocket, this.url);
    } catch (cause) {
      const text = `the account was deleted, but some mailboxes may remain until they expire: ${cause}`;
      this.notify(["error", new TimError("disconnected", text, { reason: "mailboxesRemain", cause })]);
    }
    await keys.delete();
  }

  /** Sends presence to the given accounts, or else to all friends. Returns false if this client is offline. */
  sendPresence(presence: Presence, to?: string[]): boolean {
    return this.post(to ? Command.Presence : Command.Broadcast, { ...presence, toList: to });
  }

  friends(): Promise<string[]> {
    return this.#list(Business.Friends);
  }

  /** Sends a friend request, or accepts one. An address may pass an invitation, and its greeting is not delivered. */
  async addFriend(account: string, greeting = ""): Promise<void> {
    const node = isMeantAsAddress(account) ? readAddress(account) : account;
    if (node !== account && account.includes("tim:")) await this.network.find(account);
    await this.#business("silentWrite", Business.AddFriend, { node, reqStr: greeting });
  }

  /** Ends a friendship, declines a request or lifts a block. */
  removeFriend(account: string): Promise<void> {
    return this.#change(Business.RemoveFriend, account);
  }

  /** Also ends the friendship, a call, the account's typing and mentions in rooms, and hides it as a private contact. */
  block(account: string): Promise<void> {
    return this.#change(Business.Block, account);
  }

  blocked(): Promise<string[]> {
    return this.#list(Business.Blocked);
  }

  /** Like `blocked`, but it makes a request only after a change. During an outage, the last response counts. */
  async hasBlocked(account: string): Promise<boolean> {
    await this.#loadBlocked();
    return this.#blocked.includes(account);
  }

  #loadBlocked(): Promise<unknown> | undefined {
    if (this.state !== "online") return;
    this.#blockedLoaded ??= this.blocked().then(
      (all) => {
        // A block changes no room, so an ordinary sync would not correct their mentions.
        const kept = new Set(all);
        const hasEnded = this.#blocked.some((account) => !kept.has(account));
        if (hasEnded || (all.length > this.#blocked.length && this.#hasMentions())) this.refetchList();
        this.#blocked = all;
      },
      () => {},
    );
    return this.#blockedLoaded;
  }

  #hasMentions(): boolean {
    return this.conversations.some(({ mentions }) => mentions > 0);
  }

  /** Unknown accounts are omitted. */
  async profiles(accounts: string[]): Promise<Map<string, Profile>> {
    const found = await this.#details(
      Nodes.Profiles,
      accounts.filter((account) => account !== BACKEND),
    );
    return new Map([...found].map(([account, profile]) => [account, toProfile(profile)]));
  }

  /** Omitted fields keep their values. */
  async updateProfile(profile: Profile): Promise<void> {
    const payload = { ntype: Nodes.UpdateProfile, usermap: { [this.account]: profile } };
    await this.call({ kind: "write", command: Command.Nodes, payload });
  }

  /** Ends the account's other sessions. This client reconnects with the new password. */
  async changePassword(oldPassword: string, newPassword: string): Promise<void> {
    await this.#business("write", CHANGE_PASSWORD, { reqStr: oldPassword, reqStr2: newPassword });
    this.updatePassword(newPassword);
  }

  /** Returns the new room's ID. Rooms are private unless `open` is set. */
  async createRoom(topic: string, { open = false } = {}): Promise<string> {
    const [ack] = await this.#business("write", Business.CreateRoom, { node: topic, reqInt: open ? 2 : 1 });
    const room = ack?.n ?? "";
    if (isNetworkId(room)) await this.encryption.enable({ room });
    return room;
  }

  /**
   * Founds a new room with the profile and members of a room across clusters, whose founder may be gone. They need not
   * be friends. `leftOut` names those that cannot be added now; a repeated call adds the missing ones, except those
   * that have left or were removed. If another member has continued the room, it returns that room.
   */
  async continueRoom(earlier: string): Promise<{ room: string; leftOut: string[] }> {
    const { room = "", removed = [] } = await this.request("continueRoom", { room: earlier });
    if (!room.startsWith(this.account)) return { room, leftOut: [] };
    const { admitted, leftOut } = await (await import("./continuation.ts")).earlierMembers(
      this,
      earlier,
      room,
      removed,
    );
    await this.#changeMembers(room, async () => {
      await this.encryption.admit(room, admitted);
      for (const each of admitted) await this.#change(Business.AddMember, room, each).catch(() => leftOut.push(each));
    });
    return { room, leftOut };
  }

  /** Joins an open room, or requests to join a private one. The notice `joined` reports the membership. */
  async joinRoom(room: string, text = ""): Promise<void> {
    await this.#business("silentWrite", Business.Join, { node: room, reqStr: text });
  }

  leaveRoom(room: string, { block = false } = {}): Promise<void> {
    return this.#change(block ? Business.BlockRoom : Business.Leave, room);
  }

  dissolveRoom(room: string): Promise<void> {
    return this.#change(Business.Dissolve, room);
  }

  /**
   * Adds an account, or accepts its join request. In an encrypted room, only the founder can. A server that requires
   * consent only invites a non-friend.
   */
  async addMember(room: string, account: string): Promise<void> {
    await this.#changeMembers(room, async (isEncrypted) => {
      if (isEncrypted) await this.encryption.admit(room, [account]);
      await this.#change(Business.AddMember, room, account);
    });
  }

  rejectJoin(room: string, account: string): Promise<void> {
    return this.#change(Business.RejectJoin, room, account);
  }

  async removeMember(room: string, account: string, { ban = false } = {}): Promise<void> {
    await this.#changeMembers(room, async (isEncrypted) => {
      await this.#change(ban ? Business.Ban : Business.RemoveMember, room, account);
      if (!isEncrypted) return;
      // Only the founder can drop the account from the signed member list. It gets no more keys either way.
      await this.encryption.admit(room, []).catch((error) => {
        if (error.reason !== "notFounder" && error.reason !== "notReady") throw error;
      });
    });
  }

  rooms(): Promise<string[]> {
    return this.#list(Business.Rooms);
  }

  blockedRooms(): Promise<string[]> {
    return this.#list(Business.BlockedRooms);
  }

  members(room: string): Promise<string[]> {
    return this.#list(Business.Members, room);
  }

  /** Empty unless this account leads the room. */
  banned(room: string): Promise<string[]> {
    return this.#list(Business.Banned, room);
  }

  /** Unknown and dissolved rooms are omitted. Of a private room, only members and invitees get more than `gtype`. */
  async roomDetails(rooms: string[]): Promise<Map<string, Room>> {
    return new Map([...(await this.#details(Nodes.Rooms, rooms))].map(([id, room]) => [id, toRoom(room)]));
  }

  async updateRoom(room: string, details: Room): Promise<void> {
    // The result of `roomDetails` may be passed back, but its read-only `kind` is no number as on the wire.
    const kind = typeof details.kind === "string" ? undefined : details.kind;
    const payload = { ntype: Nodes.UpdateRoom, roommap: { [room]: { ...details, kind } } };
    await this.call({ kind: "write", command: Command.Nodes, payload });
  }

  /** Creates a virtual room, which relays a live stream and stores nothing. Returns its ID. */
  async createVirtualRoom(): Promise<string> {
    return (await this.#virtualRoom(VirtualRoom.Create))[0]?.n ?? "";
  }

  async removeVirtualRoom(room: string): Promise<void> {
    await this.#virtualRoom(VirtualRoom.Remove, room);
  }

  /** Grants or revokes an account's permission to push to a virtual room that this account owns. */
  async allowPush(room: string, account: string, allowed = true): Promise<void> {
    await this.#virtualRoom(allowed ? VirtualRoom.Allow : VirtualRoom.Disallow, room, account);
  }

  /** Starts the `stream` events of a virtual room. The subscription is renewed after reconnects. */
  async subscribe(room: string): Promise<void> {
    await this.#virtualRoom(VirtualRoom.Subscribe, room);
    this.#subscriptions.add(room);
  }

  async unsubscribe(room: string): Promise<void> {
    this.#subscriptions.delete(room);
    await this.#virtualRoom(VirtualRoom.Unsubscribe, room);
    // A `subscribe` that was still pending has added it since.
    this.#subscriptions.delete(room);
  }

  /** Pushes a frame to a virtual room. Returns false if this client is offline. A rejection is an `error` event. */
  pushStream(room: string, data: Uint8Array, dtype = 0): boolean {
    return this.post(Command.Stream, { id: 0, VNode: room, dtype, body: toBase64(data), fromNode: "" });
  }

  /** The list counts the mentions as they arrive, and a ciphertext has its own. */
  protected override async complete(event: Event): Promise<Event | undefined> {
    const delivered = await withoutBlocked(event, this.#hasBlocked);
    const completed = delivered && (await super.complete(delivered));
    return completed && withoutBlocked(completed, this.#hasBlocked);
  }

  #resubscribe(): void {
    for (const room of this.#subscriptions) {
      this.#virtualRoom(VirtualRoom.Subscribe, room).catch((error) => {
        // Other failures end the connection, and the next login subscribes again.
        if (!(error instanceof TimError) || (error.kind !== "rejected" && error.kind !== "queueFull")) return;
        this.#subscriptions.delete(room);
        this.notify(["error", error]);
      });
    }
  }

  /** One at a time, because each new member list drops the accounts that are admitted but not yet added. */
  #changeMembers(room: string, change: (isEncrypted: boolean) => Promise<void>): Promise<void> {
    const run = async () => change(await this.isEncrypted({ room }));
    return this.e2ee?.messages.inLane(`members of ${room}`, run) ?? change(false);
  }

  #virtualRoom(rtype: number, node?: string, node2?: string): Promise<Payload[]> {
    return this.call({ kind: "write", command: Command.VirtualRoom, payload: { rtype, node, node2 } });
  }

  #business(kind: JobKind, rtype: number, fields: object): Promise<Payload[]> {
    // A client without extensions gets no `changed`. The next request waits behind this one.
    if (kind !== "query") this.#blockedLoaded = undefined;
    return this.call({ kind, command: Command.Business, payload: { rtype, ...fields } });
  }

  async #change(rtype: number, node: string, node2?: string): Promise<void> {
    await this.#business("write", rtype, { node: toAccount(node), node2: node2 && toAccount(node2) });
  }

  async #list(rtype: number, node?: string): Promise<string[]> {
    return (await this.#business("query", rtype, { node })).flatMap((frame) => frame.nodelist ?? []);
  }

  async #details(ntype: number, nodelist: string[]): Promise<Map<string, object>> {
    if (nodelist.length === 0) return new Map();
    const frames = await this.call({ kind: "query", command: Command.Nodes, payload: { ntype, nodelist } });
    return new Map(frames.flatMap((frame) => Object.entries(frame.usermap ?? frame.roommap ?? {})));
  }
}

/** Resolves when `work` has succeeded or failed, or after `limitMs`. */
function settledWithin(limitMs: number, work: Promise<unknown>): Promise<unknown> {
  return new Promise((resolve) => {
    const timer = setTimeout(resolve, limitMs);
    work.then(resolve, resolve).finally(() => clearTimeout(timer));
  });
}
