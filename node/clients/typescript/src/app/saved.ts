// Reads what a `Messenger` needs at its start, and decides what a damaged record costs.

import type { SavedList } from "../conversation_list.ts";
import { newMessageId } from "../model.ts";
import type { ChatRecord } from "./chat.ts";
import type { PushRecord, ReadRecord } from "./deferred.ts";
import type { DraftRecord } from "./drafts.ts";
import { readEvents, type SavedEvents } from "./events.ts";
import { type CacheRecord, readCache } from "./media_cache.ts";
import type { UnsentRecord } from "./outbox.ts";
import { StorageError } from "./storage.ts";
import { conversationOf, Key, type Store } from "./store.ts";
import { type ListRecord, toSavedList } from "./stored_list.ts";

const VERSION = 1;

export interface DeviceRecord {
  version: number;
  id: string;
  /** Empty until the first login. */
  account: string;
}

export interface Saved {
  device: DeviceRecord;
  list?: SavedList;
  /** As stored, by index. */
  tokenPieces: (string | undefined)[];
  chats: ChatRecord[];
  reads: ReadRecord[];
  push?: PushRecord;
  drafts: DraftRecord[];
  events: SavedEvents;
  cache: CacheRecord;
  /** In queue order. */
  unsent: UnsentRecord[];
  /** The keys of the damaged unsent messages and their files. They stay until the user has seen the error. */
  lostKeys: string[];
  error?: StorageError;
}

const intact = <Value>(records: [string, Value | undefined][]) =>
  records.flatMap(([, record]) => (record ? [record] : []));
const damaged = (records: [string, unknown][]) => records.flatMap(([key, record]) => (record ? [] : key));

export async function readSaved(store: Store, deviceId?: string, hasEvents = false): Promise<Saved> {
  const [devices, lists, pieces, chats, outbox, reads, pushes] = await Promise.all([
    store.read<DeviceRecord>(Key.device),
    store.read<ListRecord>(Key.list),
    store.read<string>(Key.token()),
    store.read<ChatRecord>(Key.chat()),
    store.read<UnsentRecord>(Key.unsent()),
    store.read<ReadRecord>(Key.read()),
    store.read<PushRecord>(Key.push),
  ]);
  const [[known], [list], [push]] = [intact(devices), intact(lists), intact(pushes)];
  if (known && known.version > VERSION) {
    throw new StorageError("newerVersion", "a newer version of the SDK wrote this storage; upgrade the application");
  }
  const unsent = intact(outbox).sort((one, other) => one.order - other.order);
  const account = known?.account || list?.account || unsent[0]?.content.from || "";
  const device = { version: VERSION, account, id: deviceId ?? known?.id ?? `app-${newMessageId()}` };
  if (device.id !== known?.id && !store.isClosed) await store.put([[Key.device, device]]);

  // Without its record, nothing shows whether a conversation's messages are still valid.
  for (const key of damaged(chats)) {
    const messages = await store.read(Key.messages(key.slice(Key.chat().length)));
    for (const each of [...messages.map(([message]) => message), key]) store.set(each, undefined);
  }
  for (const key of damaged([...lists, ...pieces, ...reads, ...pushes])) store.set(key, undefined);
  const lost = damaged(outbox);
  const lostKeys = lost.flatMap((key) => [
    key,
    ...[Key.file, Key.grant].map((of) => of(key.slice(Key.unsent().length))),
  ]);
  const isDamaged = damaged([...devices, ...lists, ...pieces, ...chats, ...outbox, ...reads, ...pushes]).length > 0;
  const loss = lost.length > 0 ? `${lost.length} unsent message(s) cannot be read and will not be sent; ` : "";
  const text = `the storage is damaged: ${loss}conversations and messages are fetched again`;
  const error = isDamaged ? new StorageError("damaged", text) : undefined;
  const [drafts, cache] = await Promise.all([readDrafts(store), readCache(store, damaged(chats).length > 0)]);
  const events = hasEvents ? await readEvents(store) : { acknowledged: 0, records: new Map() };
  const tokenPieces: Saved["tokenPieces"] = [];
  for (const [key, piece] of pieces) tokenPieces[Number(key.split("/")[1])] = piece;
  return {
    device,
    list: list && toSavedList(list, tokenPieces, intact(chats)),
    tokenPieces,
    chats: intact(chats),
    reads: intact(reads),
    push,
    drafts,
    events,
    cache,
    unsent,
    lostKeys,
    error,
  };
}

async function readDrafts(store: Store): Promise<DraftRecord[]> {
  const drafts = new Map<string | undefined, DraftRecord>();
  const add = (key: string, fields: Partial<DraftRecord>) => {
    const [, id] = key.split("/");
    drafts.set(id, { conversation: conversationOf(key), text: "", ...drafts.get(id), ...fields });
  };
  for (const [key, text] of await store.read<string>(Key.draft())) if (text) add(key, { text });
  for (const [key, targets] of await store.read<Partial<DraftRecord>>(Key.targets())) if (targets) add(key, targets);
  return [...drafts.values()];
}
