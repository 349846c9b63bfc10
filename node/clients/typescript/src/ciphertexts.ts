// Converts between frames and the plaintexts of tim-e2ee. Only a device with keys needs it.

import type { DeviceKeys } from "./device_keys.ts";
import {
  type Body,
  ciphertextOf,
  EMPTY,
  hasCode,
  type Incoming,
  KEY_EPOCH,
  type Kind,
  kindOf,
  NOT_READY,
  PLACEHOLDER,
  RING,
} from "./encrypted_frames.ts";
import { TimError } from "./errors.ts";
import { toTarget } from "./extension.ts";
import {
  type Attachment,
  type Content,
  type Conversation,
  fromExtend,
  type Member,
  type Message,
  OdType,
  type Outgoing,
  toExtend,
} from "./model.ts";
import { isNetworkId } from "./network.ts";
import { fromBase64, toBase64 } from "./wire.ts";

const REMEMBERED_MAX = 4096;
const STALE_KEY_EPOCH = "TIM-P118";
/** How often a message is encrypted while the key epoch keeps changing. */
const ATTEMPTS_MAX = 8;

export interface Device {
  keys: DeviceKeys;
  account: string;
  /** The `mid`s under which an address has read its latest messages, by the end of their ciphertext. */
  readMids: Map<string, number>;
}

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

export async function decryptAll(
  { keys, account, readMids }: Device,
  conversation: Conversation,
  items: Incoming[],
  live: boolean,
): Promise<Body[]> {
  const incoming = items.map((item) => {
    const { body, twins: _, ...rest } = item;
    const data = ciphertextOf(item);
    return data ? { ...rest, epoch: body.extend?.[KEY_EPOCH], data: toBase64(data) } : { ...rest, data: undefined };
  });
  const decrypt = (batch: object[]) =>
    keys.run<Explained[]>("decrypt", { chat: toTarget(conversation), incoming: batch, live });
  const results = await decrypt(incoming);
  for (const [index, item] of incoming.entries()) {
    const [decrypted, key] = [results[index]?.decrypted, item.data?.slice(-64) ?? ""];
    const read = readMids.get(key);
    if (decrypted?.result === "content" && !read && isNetworkId(account)) {
      readMids.set(key, item.mid);
      if (readMids.size > REMEMBERED_MAX) readMids.delete(readMids.keys().next().value as string);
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
  return items.map(({ body }, index) => (results[index] ? toBody(body, results[index]) : NOT_READY));
}

export async function sendEncrypted(
  { keys, account }: Device,
  to: Conversation,
  { odType, content, mid, id }: Outgoing,
  submit: (content: Content) => Promise<Message>,
): Promise<Message> {
  const [chat, plaintext] = [toTarget(to), toPlaintext(odType, content, mid)];
  const { attachment, mentions, addedMentions, burnable }: Content =
    odType === OdType.Edit ? { addedMentions: content.addedMentions } : content;
  // The server counts mentions and authorises burns, so it gets a copy. Other clusters would reject it.
  const shared = isNetworkId(account) ? {} : { mentions, addedMentions, burnable };
  const ring = content.extend?.[RING] && !isNetworkId(account) && { [RING]: "1" };
  const fields = { chat, content: plaintext, messageId: id };
  for (let attempt = 1; ; attempt++) {
    const { data, epoch, excluded } = await keys.run<{ data: string; epoch: string; excluded: Member[] }>(
      "encrypt",
      fields,
    );
    try {
      const frame = { text: PLACEHOLDER, data: fromBase64(data), extend: { [KEY_EPOCH]: epoch, ...ring } };
      const echo = await submit({ ...frame, udtype: content.udtype, attachment, ...shared });
      // The message is stored, so a failure to record that must not fail the call.
      if (odType === OdType.Message) await keys.run("sent", { chat, mid: echo.mid }).catch(() => {});
      const decrypted = { result: "content", content: plaintext, verified: true, retired: false } as const;
      return { ...echo, ...toBody(echo, { decrypted }), excluded };
    } catch (error) {
      if (!hasCode(error, STALE_KEY_EPOCH) || attempt >= ATTEMPTS_MAX) throw error;
      await keys.run("invalidate", fields);
    }
  }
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
  if (decrypted.result === "unreadable") return { ...EMPTY, unreadable: { reason: decrypted.reason, explanation } };
  const { content, verified, retired } = decrypted;
  return {
    ...EMPTY,
    text: content.text || undefined,
    data: content.data ? fromBase64(content.data) : undefined,
    ...fromExtend(content.extend),
    replyTo: content.replyTo,
    attachment: content.attachment ? { ...content.attachment, id: frame.attachment?.id ?? "" } : undefined,
    encrypted: { verified, retired },
  };
}
