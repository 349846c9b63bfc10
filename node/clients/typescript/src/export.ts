// Writes an account's data in the format of docs/reference/export.md.

import type { Client } from "./client.ts";
import type { DeviceKeys } from "./device_keys.ts";
import { TimError } from "./errors.ts";
import { type Contact, type HistoryMessage, toTarget } from "./extension.ts";
import { BACKEND, type Conversation, conversationId } from "./model.ts";
import { toUtf8 } from "./platform.ts";
import type { PrivateContacts } from "./private_contacts.ts";
import { type Int64, toBase64 } from "./wire.ts";

const PAGE_SIZE = 100;
/** More than a device's history of one contact can hold. */
const PRIVATE_MESSAGES_MAX = 2 ** 30;

/** Yields the lines. It holds the conversation list and one page of messages in memory. */
export async function* exportLines(client: Client, name?: string, keys?: DeviceKeys): AsyncGenerator<string> {
  let [records, unreadable, incomplete] = [0, 0, 0];
  for await (const record of exportRecords(client, name, keys)) {
    records++;
    if ("unreadable" in record) unreadable++;
    if ("incomplete" in record && record.incomplete) incomplete++;
    yield toLine(record);
  }
  yield toLine({ type: "end", records, unreadable: unreadable || undefined, incomplete: incomplete || undefined });
}

const toLine = (record: object) => `${JSON.stringify(record, (_, value) => (value === false ? undefined : value))}\n`;

async function* exportRecords(client: Client, name?: string, keys?: DeviceKeys): AsyncGenerator<object> {
  const status = keys && (await client.encryption.status());
  const hasKeys = status === "ready";
  yield { type: "header", format: "tim-export", version: 1, account: client.account, name, exportedAt: Date.now() };
  const profile = (await client.profiles([client.account])).get(client.account);
  if (profile) yield { type: "profile", profile: toBean(profile) };

  const all = [...(await client.allConversations()), ...(await client.archivedRooms())];
  // A room that is archived between the two requests is in both lists.
  const summaries = [...new Map(all.map((each) => [each.key, each])).values()].filter(({ invited }) => !invited);
  for (const { conversation, contact = "none", encrypted, pinned, muted } of summaries) {
    const { account, room = "" } = conversation;
    const record = await (account ? contactRecord(client, account, contact, hasKeys) : roomRecord(client, room));
    yield { ...record, encrypted, pinned, muted };
    yield* messageRecords(client, conversation);
  }
  const listed = new Set(summaries.map(({ conversation }) => conversationId(conversation)));
  // Add the contacts and rooms that have no entry in the list.
  for (const [relation, accounts] of [
    ["blocked", await client.blocked()],
    ["friend", await client.friends()],
  ] as const) {
    for (const account of accounts.filter((account) => !listed.has(conversationId({ account })))) {
      listed.add(conversationId({ account }));
      yield await contactRecord(client, account, relation, hasKeys);
      yield* messageRecords(client, { account });
    }
  }
  for (const room of (await client.rooms()).filter((room) => !listed.has(conversationId({ room })))) {
    yield await roomRecord(client, room);
    yield* messageRecords(client, { room });
  }
  for (const room of await client.blockedRooms()) yield { type: "room", room, relation: "blocked" };
  if (await client.hasPrivateContacts()) yield* privateRecords(await client.privateContacts());

  // It comes last, so that the vault holds the identities that the export has pinned.
  const identity = status !== "notSetUp" && (await keys?.run<string | null>("exportIdentity"));
  if (!identity) return;
  const fingerprint = hasKeys ? await client.encryption.fingerprint() : undefined;
  yield { type: "identity", fingerprint, data: toBase64(toUtf8(identity)) };
}

/** The decoder has turned the 64-bit time into a string. */
const toBean = ({ createtime, ...fields }: { createtime?: Int64 }) => ({
  ...fields,
  createtime: createtime && Number(createtime),
});

async function roomRecord(client: Client, room: string): Promise<object> {
  const details = (await client.roomDetails([room])).get(room);
  // The format has the wire's fields, where the name is in `extra` and `kind` is a number.
  const kind = Number.isSafeInteger(Number(details?.kind)) ? Number(details?.kind) : details?.kind;
  const bean = details && { ...toBean(details), name: undefined, kind };
  return { type: "room", room, relation: "member", details: bean };
}

/** Leaves out a fingerprint that has changed or whose record is invalid. */
async function contactRecord(client: Client, account: string, relation: Contact, hasKeys: boolean): Promise<object> {
  const { nickName, name = nickName } = (await client.profiles([account])).get(account) ?? {};
  const record = { type: "contact", account, relation, name };
  try {
    const identity = hasKeys ? await client.encryption.identity(account) : undefined;
    if (!identity || identity.trust === "changed") return record;
    return { ...record, fingerprint: identity.fingerprint, verified: identity.trust === "verified" };
  } catch (error) {
    if (error instanceof TimError && error.reason === "invalidRecord") return record;
    throw error;
  }
}

async function* messageRecords(client: Client, conversation: Conversation): AsyncGenerator<object> {
  for (let before: number | undefined; ; ) {
    const { messages, more } = await client.historyPage(conversation, { before, limit: PAGE_SIZE });
    for (const message of messages) yield { type: "message", ...toTarget(conversation), ...messageFields(message) };
    const lowest = messages.at(-1)?.mid;
    if (!more || lowest === undefined || lowest >= (before ?? Infinity)) return;
    before = lowest;
  }
}

/** The history is this device's, so it first fetches what the mailboxes still hold. */
async function* privateRecords(contacts: PrivateContacts): AsyncGenerator<object> {
  await contacts.sync();
  for (const { id: contact } of contacts.all) {
    // A contact's cluster that is down must not stop the export.
    const isFetched = await contacts.fetch(contact).then(
      () => true,
      () => false,
    );
    const current = contacts.all.find(({ id }) => id === contact);
    if (!current) continue;
    const { name, account, fingerprint, incomplete } = current;
    yield { type: "privateContact", contact, name, account, fingerprint, incomplete: incomplete || !isFetched };
    const messages = await contacts.history(contact, { limit: PRIVATE_MESSAGES_MAX });
    for (const { id, own, sentMs: sentAt, text, replyTo, edited, revoked, ...rest } of messages.reverse()) {
      const reactions = { ownReaction: rest.ownReaction, contactReaction: rest.contactReaction };
      if (!revoked) yield { type: "privateMessage", contact, id, own, sentAt, text, replyTo, edited, ...reactions };
    }
  }
}

function messageFields(message: HistoryMessage): object {
  // The format names the sender. An import would take a displayed author for it.
  const from = message.backend ? BACKEND : message.from;
  const { mid, timestamp: sentAt, text, data, udtype, udshow, extra, replyTo, editedAt, attachment } = message;
  if (message.unreadable) return { mid, from, sentAt, encrypted: true, unreadable: message.unreadable.explanation };
  const extend = Object.entries(message.extend ?? {}).filter(([key]) => !key.startsWith("tim."));
  const reactions = message.reactions.map(({ account, text }) => ({ account, text }));
  return {
    ...{ mid, from, sentAt, text, data: data && toBase64(data), udtype, udshow, extra, replyTo, editedAt },
    extend: extend.length > 0 ? Object.fromEntries(extend) : undefined,
    attachment: attachment && { name: attachment.name, mediaType: attachment.mediaType, size: attachment.size },
    reactions: reactions.length > 0 ? reactions : undefined,
    encrypted: message.encrypted !== undefined,
  };
}
