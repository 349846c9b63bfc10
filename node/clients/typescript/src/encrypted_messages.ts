// Encrypts outgoing messages and decrypts incoming ones. The checks are in tim-e2ee; this converts and orders.

import type { DeviceKeys, Host } from "./device_keys.ts";
import { Code, TimError } from "./errors.ts";
import { type HistoryMessage, toTarget } from "./extension.ts";
import {
  type Attachment,
  type Content,
  type Conversation,
  conversationId,
  type Event,
  fromExtend,
  type Member,
  type Message,
  OdType,
  type Outgoing,
  type Protection,
  toExtend,
} from "./model.ts";
import { isNetworkId } from "./network.ts";
import { clock } from "./platform.ts";
import { fromBase64, toBase64 } from "./wire.ts";

const PLACEHOLDER = "[Encrypted message]";
export const KEY_EPOCH = "e2";
/** The key of `extend` that has the server wake devices promptly for a call. */
export const RING = "timcluster.ring";
const TWIN_MIDS = "tim.twin_mids";
const REMEMBERED_MAX = 4096;
const ENCRYPTION_REQUIRED = "TIM-P117";
const STALE_KEY_EPOCH = "TIM-P118";
/** How often a message is encrypted while the key epoch keeps changing. */
const ATTEMPTS_MAX = 8;
const APPLICATION_TYPE_MIN = 31;

type Kind = "message" | "edit" | "reaction" | "application";

interface Plaintext {
  kind?: Kind;
  target?: number;
  text?: string;
  data?: string;
  extend?: Record<string, string>;
  replyTo?: number;
  attachment?: Omit<Attachment, "id">;
}

type Decrypted =
  | { result: "plain" }
  | { result: "content"; content: Plaintext; verified: boolean; retired: boolean }
  | { result: "unreadable"; reason: string };

interface Explained {
  decrypted: Decrypted;
  explanation?: string;
}

type Body = Omit<Content, "udtype"> & Pick<Message, "attachment" | "incomplete"> & Protection;

interface Incoming {
  sender: string;
  mid: number;
  kind: Kind;
  body: Body;
  /** In history: the other `mid`s that the server names for the message. */
  twins?: string;
}

interface MessageHost extends Host {
  /** The conversation list's flag, if the list is current and has the conversation. */
  listedAsEncrypted(conversation: Conversation): boolean | undefined;
  timeoutMs: number;
  outboxSize: number;
}

/** The result on a device without keys, which does not load the module. */
const NOT_READY: Explained = {
  decrypted: { result: "unreadable", reason: "deviceNotReady" },
  explanation: "This device cannot read encrypted messages. Enter the recovery key.",
};

export class EncryptedMessages {
  #keys: DeviceKeys;
  #host: MessageHost;
  /** The conversations that were encrypted at any time during this client's life. */
  #encrypted = new Set<string>();
  /** The last send of each conversation that has one pending. */
  #lanes = new Map<string, Promise<unknown>>();
  #pending = 0;
  /** The `mid`s under which an address has read its latest messages, by the end of their ciphertext. */
  #readMids = new Map<string, number>();

  constructor(keys: DeviceKeys, host: MessageHost) {
    this.#keys = keys;
    this.#host = host;
  }

  markEncrypted(conversation: Conversation): void {
    this.#encrypted.add(conversationId(conversation));
  }

  async isEncrypted(conversation: Conversation): Promise<boolean> {
    if (this.#isMarked(conversation)) return true;
    const chat = toTarget(conversation);
    // Before the first login, the request also waits for the account's ID.
    const listed = this.#host.account() ? this.#host.listedAsEncrypted(conversation) : undefined;
    const isReported = listed ?? (await this.#host.request("conversationKeys", chat)).epoch !== undefined;
    const isPinned = await this.#isPinned(conversation);
    if (!isReported && !isPinned) return false;
    this.markEncrypted(conversation);
    // This pins it for later sessions. Sending does too, and reports any failure.
    if (!isPinned && (await this.#keys.exist())) await this.#keys.run("isEncrypted", { chat }).catch(() => {});
    return true;
  }

  /**
   * Sends one message at a time per conversation, so that encrypting one again cannot reorder them.
   * `original` returns the target of an edit.
   */
  send(
    to: Conversation,
    outgoing: Outgoing,
    submit: (content: Content) => Promise<Message>,
    original: () => Promise<Message | undefined>,
  ): Promise<Message> {
    const { odType, content } = outgoing;
    return this.inLane(conversationId(to), async () => {
      if (!(await this.isEncrypted(to))) {
        try {
          return await submit(content);
        } catch (error) {
          if (!hasCode(error, ENCRYPTION_REQUIRED)) throw error;
          this.markEncrypted(to);
        }
      }
      // History keeps only an edit's ciphertext, so it repeats the fields that an edit cannot change.
      const { replyTo, attachment, mentions, forwarded, burnable } =
        odType === OdType.Edit ? ((await original()) ?? {}) : content;
      const whole = { ...content, replyTo, attachment, mentions, forwarded, burnable };
      return this.#sendEncrypted(to, { ...outgoing, content: whole }, submit).catch((error) => {
        // An account that may not send can still remove its reaction, without encryption.
        const isForbidden = error?.code === Code.Forbidden || error?.code === Code.Blocked;
        if (!isForbidden || odType !== OdType.Reaction || content.text) throw error;
        return submit({ text: "" }).catch(() => Promise.reject(error));
      });
    });
  }

  /** Returns nothing for a reaction that cannot be read, and for pieces in an encrypted conversation. */
  async decryptEvent(event: Event): Promise<Event | undefined> {
    const [name, body] = event;
    if (name === "growing") {
      return this.#isMarked(body.conversation) || (await this.#isPinned(body.conversation)) ? undefined : event;
    }
    if (name === "reaction") {
      // A moderator's removal is not encrypted. It has no content to forge.
      if (!body.text && !body.data) return event;
      const { conversation, account, mid } = body;
      const [result] = await this.#decrypt(conversation, [{ sender: account, mid, kind: "reaction", body }], true);
      return result?.unreadable ? undefined : [name, { ...body, ...result, text: result?.text ?? "" }];
    }
    if (name !== "message" && name !== "edited") return event;
    const kind = name === "edited" ? "edit" : kindOf(body.odType);
    if (!kind) return event;
    const [result] = await this.#decrypt(body.conversation, [{ sender: body.from, mid: body.mid, kind, body }], true);
    return [name, { ...body, ...result }] as Event;
  }

  /** Leaves out the reactions that are removed or cannot be read. */
  async decryptPage<Item extends Message & Partial<Pick<HistoryMessage, "reactions">>>(
    conversation: Conversation,
    page: Item[],
  ): Promise<Item[]> {
    const incoming = page.flatMap((message): Incoming[] => {
      const { from, mid, odType, reactions = [] } = message;
      const [kind, twins] = [kindOf(odType), message.extend?.[TWIN_MIDS] ?? ""];
      return [
        ...(kind ? [{ sender: from, mid, kind, body: message, twins }] : []),
        ...reactions.map((body) => ({ sender: body.account, mid, kind: "reaction" as const, body, twins })),
      ];
    });
    const results = await this.#decrypt(conversation, incoming, false);
    const byBody = new Map(incoming.map(({ body }, index) => [body, results[index]]));
    return page.map((message) => {
      const reactions = message.reactions?.map((body) => ({ ...body, ...byBody.get(body) })).filter(({ text }) => text);
      const result = byBody.get(message);
      // Nothing authenticates counts.
      const uncounted = (result?.encrypted || result?.unreadable) &&
        "moreReactions" in message && { moreReactions: undefined };
      return { ...message, ...result, ...(reactions && { reactions }), ...uncounted };
    });
  }

  #isMarked(conversation: Conversation): boolean {
    return isNetworkId(this.#host.account()) || this.#encrypted.has(conversationId(conversation));
  }

  async #isPinned(conversation: Conversation): Promise<boolean> {
    return (await this.#keys.exist()) && this.#keys.run<boolean>("knownEncrypted", { chat: toTarget(conversation) });
  }

  async #decrypt(conversation: Conversation, items: Incoming[], live: boolean): Promise<Body[]> {
    const incoming = items.map(({ body: { text, data, extend }, twins: _, ...rest }) => {
      const epoch = extend?.[KEY_EPOCH];
      // Reactions in history have no epoch.
      const isCiphertext = text === PLACEHOLDER && data && (epoch !== undefined || rest.kind === "reaction");
      return isCiphertext ? { ...rest, epoch, data: toBase64(data) } : { ...rest, data: undefined };
    });
    const decrypt = (batch: object[]) =>
      this.#keys.run<Explained[]>("decrypt", { chat: toTarget(conversation), incoming: batch, live });
    const results: Explained[] = (await this.#keys.exist())
      ? await decrypt(incoming)
      : incoming.map(({ data }) => (data === undefined ? { decrypted: { result: "plain" } } : NOT_READY));
    for (const [index, item] of incoming.entries()) {
      const [decrypted, key] = [results[index]?.decrypted, item.data?.slice(-64) ?? ""];
      const read = this.#readMids.get(key);
      if (decrypted?.result === "content" && !read && isNetworkId(this.#host.account())) {
        this.#readMids.set(key, item.mid);
        if (this.#readMids.size > REMEMBERED_MAX) this.#readMids.delete(this.#readMids.keys().next().value as string);
      }
      if (live || decrypted?.result !== "unreadable") continue;
      // A message that was sent to two hosts has a `mid` from each, and history lists the lower. The other is not
      // in the page, so the server can move content only into the past.
      const twins = decrypted.reason === "replayed" ? [read] : (items[index]?.twins?.split(",", 8) ?? []);
      for (const mid of twins.map(Number)) {
        if (!(Number.isSafeInteger(mid) && mid > item.mid) || items.some((other) => other.mid === mid)) continue;
        const [retried] = await decrypt([{ ...item, mid }]);
        if (retried?.decrypted.result === "content") results[index] = retried;
      }
    }
    if (results.some(({ decrypted }) => decrypted.result === "content")) this.markEncrypted(conversation);
    return items.map(({ body }, index) => toBody(body, results[index] ?? NOT_READY));
  }

  async #sendEncrypted(
    to: Conversation,
    { odType, content, mid, id }: Outgoing,
    submit: (content: Content) => Promise<Message>,
  ): Promise<Message> {
    const [chat, plaintext] = [toTarget(to), toPlaintext(odType, content, mid)];
    const { attachment, mentions, addedMentions, burnable }: Content =
      odType === OdType.Edit ? { addedMentions: content.addedMentions } : content;
    // The server counts mentions and authorises burns, so it gets a copy. Other clusters would reject it.
    const shared = isNetworkId(this.#host.account()) ? {} : { mentions, addedMentions, burnable };
    const ring = content.extend?.[RING] && !isNetworkId(this.#host.account()) && { [RING]: "1" };
    const fields = { chat, content: plaintext, messageId: id };
    for (let attempt = 1; ; attempt++) {
      const { data, epoch, excluded } = await this.#keys.run<{ data: string; epoch: string; excluded: Member[] }>(
        "encrypt",
        fields,
      );
      try {
        const frame = { text: PLACEHOLDER, data: fromBase64(data), extend: { [KEY_EPOCH]: epoch, ...ring } };
        const echo = await submit({ ...frame, udtype: content.udtype, attachment, ...shared });
        // The message is stored, so a failure to record that must not fail the call.
        if (odType === OdType.Message) await this.#keys.run("sent", { chat, mid: echo.mid }).catch(() => {});
        const decrypted = { result: "content", content: plaintext, verified: true, retired: false } as const;
        return { ...echo, ...toBody(echo, { decrypted }), excluded };
      } catch (error) {
        if (!hasCode(error, STALE_KEY_EPOCH) || attempt >= ATTEMPTS_MAX) throw error;
        await this.#keys.run("invalidate", fields);
      }
    }
  }

  /** Runs `send` after the lane's earlier work. */
  async inLane<Result>(lane: string, send: () => Promise<Result>): Promise<Result> {
    const { outboxSize, timeoutMs } = this.#host;
    if (this.#pending >= outboxSize) {
      throw new TimError("queueFull", `${outboxSize} calls are pending; await some, or raise outboxSize`);
    }
    const deadline = clock() + timeoutMs;
    const result = (this.#lanes.get(lane) ?? Promise.resolve()).then(() => {
      if (clock() < deadline) return send();
      throw new TimError("timeout", `not sent within ${timeoutMs} ms; check the connection`);
    });
    const settled = result.catch(() => {});
    this.#lanes.set(lane, settled);
    this.#pending++;
    await settled;
    this.#pending--;
    if (this.#lanes.get(lane) === settled) this.#lanes.delete(lane);
    return result;
  }
}

const hasCode = (error: unknown, timCode: string) => error instanceof TimError && error.timCode === timCode;

function kindOf(odType: number): Kind | undefined {
  if (odType >= APPLICATION_TYPE_MIN) return "application";
  return (
    { [OdType.Message]: "message", [OdType.Edit]: "edit", [OdType.Reaction]: "reaction" } as Record<number, Kind>
  )[odType];
}

function toPlaintext(odType: number, content: Content, target?: number): Plaintext {
  const [{ text, data, replyTo, attachment }, extend] = [content, toExtend(content)];
  if (attachment && !("key" in attachment)) {
    const message = "the attachment was uploaded without encryption; upload it again and send a new message";
    throw new TimError("encryption", message, { reason: "plainAttachment" });
  }
  const description = attachment as Attachment | undefined;
  return { kind: kindOf(odType), target, text, data: data && toBase64(data), extend, replyTo, attachment: description };
}

/** Returns the fields that replace the frame's. Nothing that the sender has not authenticated remains. */
function toBody(frame: Body, { decrypted, explanation = "" }: Explained): Body {
  if (decrypted.result === "plain") return frame;
  const unmarked = {
    mentions: undefined,
    addedMentions: undefined,
    forwarded: undefined,
    burnable: undefined,
    incomplete: undefined,
  };
  const empty = { text: undefined, data: undefined, extend: undefined, replyTo: undefined, attachment: undefined };
  if (decrypted.result === "unreadable") {
    return { ...empty, ...unmarked, unreadable: { reason: decrypted.reason, explanation } };
  }
  const { content, verified, retired } = decrypted;
  return {
    text: content.text || undefined,
    data: content.data ? fromBase64(content.data) : undefined,
    ...unmarked,
    ...fromExtend(content.extend),
    replyTo: content.replyTo,
    attachment: content.attachment ? { ...content.attachment, id: frame.attachment?.id ?? "" } : undefined,
    encrypted: { verified, retired },
  };
}
