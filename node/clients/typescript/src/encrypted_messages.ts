// Decides which messages are encrypted and decrypted, and orders them. The checks are in tim-e2ee.

import { type Device, decryptAll, sendEncrypted } from "./ciphertexts.ts";
import type { DeviceKeys, Host } from "./device_keys.ts";
import { type Body, ciphertextOf, hasCode, type Incoming, kindOf, NOT_READY } from "./encrypted_frames.ts";
import { Code, TimError } from "./errors.ts";
import { type HistoryMessage, toTarget } from "./extension.ts";
import {
  type Content,
  type Conversation,
  conversationId,
  type Event,
  type Message,
  OdType,
  type Outgoing,
} from "./model.ts";
import { isNetworkId } from "./network.ts";
import { clock } from "./platform.ts";

const TWIN_MIDS = "tim.twin_mids";
const ENCRYPTION_REQUIRED = "TIM-P117";

interface MessageHost extends Host {
  /** The conversation list's flag, if the list is current and has the conversation. */
  listedAsEncrypted(conversation: Conversation): boolean | undefined;
  timeoutMs: number;
  outboxSize: number;
}

export class EncryptedMessages {
  #keys: DeviceKeys;
  #host: MessageHost;
  /** The conversations that were encrypted at any time during this client's life. */
  #encrypted = new Set<string>();
  /** The last send of each conversation that has one pending. */
  #lanes = new Map<string, Promise<unknown>>();
  #pending = 0;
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
      const isEdit = odType === OdType.Edit;
      const { replyTo, attachment, mentions, burnable } = isEdit ? ((await original()) ?? {}) : content;
      const forwarded = isEdit ? undefined : content.forwarded;
      const whole = { ...content, replyTo, attachment, mentions, forwarded, burnable };
      return sendEncrypted(this.#device, to, { ...outgoing, content: whole }, submit).catch((error) => {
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

  get #device(): Device {
    return { keys: this.#keys, account: this.#host.account(), readMids: this.#readMids };
  }

  async #decrypt(conversation: Conversation, items: Incoming[], live: boolean): Promise<Body[]> {
    if (!(await this.#keys.exist())) return items.map((item) => (ciphertextOf(item) ? NOT_READY : item.body));
    const bodies = await decryptAll(this.#device, conversation, items, live);
    if (bodies.some(({ encrypted }) => encrypted)) this.markEncrypted(conversation);
    return bodies;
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
