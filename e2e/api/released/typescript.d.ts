// Written by `e2e/release/check-api --write`. Only the exports at the end are promised, with the types that they reach.
declare module "released/dist/address" {
export function parseAddress(text: string): string | undefined;
export function readAddress(text: string): string;
export function isMeantAsAddress(text: string): boolean;
export const toAccount: (text: string) => string;
export function displayAddress(text: string): string;
}
declare module "released/dist/app/app_client" {
import { Client } from "released/dist/client";
import { type Response } from "released/dist/extension";
import { type Content, type Conversation, type Event, type Message, type Outgoing } from "released/dist/model";
export type Change = "edit" | "reaction" | "revocation";
export class AppClient extends Client {
    #private;
    onOwnChange: (event: Event) => Promise<void>;
    protected readonly allowsPartialLists = true;
    onListSynced: () => void;
    probe: (limitMs: number) => void;
    drained: () => Promise<void>;
    reserve: (conversation: Conversation, file: Blob | Uint8Array, options: import("released/dist/attachments").UploadOptions) => Promise<import("released/dist/messaging").Reservation>;
    transfer: (reservation: import("released/dist/messaging").Reservation, options: import("released/dist/attachments").UploadOptions & import("released/dist/attachments").Resumption) => Promise<import("released/dist/model").Attachment>;
    get isSuspended(): boolean;
    setSuspended(isSuspended: boolean): void;
    reconnectNow(): void;
    ifOnline<Result>(call: () => Promise<Result>): Promise<Result>;
    andSync<Result>(change: () => Promise<Result>): Promise<Result>;
    saveKeys(): Promise<void>;
    firstReceipts(conversation: Conversation, limit: number): Promise<Response>;
    change(conversation: Conversation, change: Change, mid: number, id: string, content: Content): Promise<void>;
    start(account: string): void;
    revoke(conversation: Conversation, mid: number): Promise<void>;
    burn(conversation: Conversation, mid: number): Promise<void>;
    protected submit(to: Conversation, outgoing: Outgoing): Promise<Message>;
}
}
declare module "released/dist/app/chat" {
import type { ConversationSummary } from "released/dist/extension";
import type { Conversation } from "released/dist/model";
import { type Item, type Page, type TimelineState } from "released/dist/timeline_state";
import { ChatState } from "released/dist/app/chat_state";
import type { Context } from "released/dist/app/context";
export const SYSTEM: {
    readonly account: "tim:system";
};
export interface ChatRecord {
    conversation: Conversation;
    rewindEpoch: number;
    revision?: string;
    summary?: ConversationSummary;
    isUnverified?: boolean;
}
export interface ChatHost extends Context {
    changed(chat: Chat): void;
    inTurn(work: () => Promise<void>): void;
}
export class Chat {
    #private;
    readonly id: string;
    readonly state: ChatState;
    shown: number;
    constructor(host: ChatHost, record: ChatRecord, isStored: boolean);
    get conversation(): Conversation;
    get summary(): ConversationSummary | undefined;
    get rewindEpoch(): number;
    get isSystem(): boolean;
    get isLoaded(): boolean;
    get mayHaveMessages(): boolean;
    get messages(): Item[];
    update<Result>(change: (state: TimelineState) => Result | Promise<Result>): Promise<Result>;
    fetch(range: {
        before?: number;
        after?: number;
        limit: number;
    }, place?: (page: Page) => void): Promise<void>;
    unload(): void;
    follow(summary: ConversationSummary | undefined, rewindEpoch: number): Promise<void>;
    showPreview(listed: ConversationSummary): void;
    setSummary(summary: ConversationSummary): void;
    storeRecord(): void;
}
}
declare module "released/dist/app/chat_state" {
import { type Item, type StoredMessage, TimelineState } from "released/dist/timeline_state";
export class ChatState extends TimelineState {
    readonly quoted: Map<number, Item | undefined>;
    readonly requests: Map<number, object>;
    lookUp(mid: number): Item | null | undefined;
    toItem(message: StoredMessage): Item;
    dropQuoted(): void;
    stale(after?: number): void;
    reset(): void;
    protected dropFrom(lost: number): void;
    protected copiesOf(mid: number): (Item | undefined)[];
}
}
declare module "released/dist/app/chats" {
import { type Conversation } from "released/dist/model";
import { type ChatHost } from "released/dist/app/chat";
import type { Context } from "released/dist/app/context";
import { EventLog } from "released/dist/app/events";
import { type TimelineItem } from "released/dist/app/items";
import { type ConversationEntry } from "released/dist/app/list";
import { Computed } from "released/dist/app/observable";
import type { Saved } from "released/dist/app/saved";
import { type TimelineHost, TimelineView } from "released/dist/app/timeline_view";
export interface UnsentMessage {
    conversation: Conversation;
    item: TimelineItem;
}
export class Chats {
    #private;
    readonly parts: ChatHost & TimelineHost;
    readonly events: EventLog;
    onRoomUnlisted: (_room: string) => void;
    readonly list: Computed<readonly ConversationEntry[]>;
    readonly unsent: Computed<readonly UnsentMessage[]>;
    readonly typing: Computed<Readonly<Record<string, readonly string[]>>>;
    constructor(context: Context, saved: Saved);
    view(conversation: Conversation): TimelineView;
    connectionChanged(): void;
    sync(): Promise<void>;
    get reloaded(): Promise<void>;
}
}
declare module "released/dist/app/context" {
import type { AppClient } from "released/dist/app/app_client";
import type { LogLevel, Settings } from "released/dist/app/options";
import type { Store } from "released/dist/app/store";
export interface Context {
    readonly store: Store;
    readonly client: AppClient;
    readonly settings: Settings;
    login(): number;
    failed(error: Error): void;
    log(level: LogLevel, text: string): void;
}
}
declare module "released/dist/app/deferred" {
import { type ConversationSummary, type PushInfo } from "released/dist/extension";
import type { Conversation } from "released/dist/model";
import type { Chat } from "released/dist/app/chat";
import type { Context } from "released/dist/app/context";
export interface ReadRecord {
    conversation: Conversation;
    mid: number;
    rewindEpoch: number;
    clearsMark?: boolean;
}
export interface PushRecord {
    provider: PushInfo["providers"][number];
    address: string;
}
interface Host extends Context {
    changed(chat: Chat): void;
}
export class Deferred {
    #private;
    constructor(host: Host, push?: PushRecord);
    get hasPush(): boolean;
    restore(chat: Chat, record: ReadRecord): void;
    markRead(chat: Chat, mid: number): Promise<void>;
    readSent(chat: Chat): Promise<void>;
    summaryOf(chat: Chat): ConversationSummary | undefined;
    registerPush(record: PushRecord): Promise<void>;
    unregisterPush(): Promise<void>;
    connectionChanged(): void;
}
export {};
}
declare module "released/dist/app/directory" {
import type { Context } from "released/dist/app/context";
import { type Observable } from "released/dist/app/observable";
export interface Stored<Value> {
    value?: Value;
    isCurrent: boolean;
}
export interface StoredValue<Value> extends Observable<Stored<Value>> {
    refresh(): void;
}
interface Source<Value> {
    key(id: string): string;
    fetch(ids: string[]): Promise<Map<string, Value>>;
    idsPerRequest: number;
}
export class Directory<Value> {
    #private;
    constructor(context: Context, source: Source<Value>);
    get(id: string): StoredValue<Value>;
    refresh(id?: string): void;
    delete(id: string): void;
}
export {};
}
declare module "released/dist/app/drafts" {
import type { Conversation } from "released/dist/model";
import type { Chat } from "released/dist/app/chat";
import { Computed } from "released/dist/app/observable";
import { type Store } from "released/dist/app/store";
export interface DraftTargets {
    replyTo?: number;
    edit?: {
        mid: number;
        text: string;
    };
}
export interface Draft extends DraftTargets {
    conversation: Conversation;
    text: string;
}
export interface DraftRecord extends Draft {
    rewindEpoch?: number;
}
export class Drafts {
    #private;
    readonly all: Computed<readonly Draft[]>;
    constructor(store: Store);
    get(chat: Chat): Draft | undefined;
    restore(chat: Chat, { rewindEpoch, ...draft }: DraftRecord): void;
    set(chat: Chat, text: string, { replyTo, edit }?: DraftTargets): void;
    follow(chat: Chat): void;
}
}
declare module "released/dist/app/encrypted_storage" {
import { type AppStorage } from "released/dist/app/storage";
export function encryptedStorage(storage: AppStorage, key: Uint8Array | CryptoKey): Promise<AppStorage>;
}
declare module "released/dist/app/events" {
import { type Conversation, type Notice } from "released/dist/model";
import type { Context } from "released/dist/app/context";
import type { TimelineItem } from "released/dist/app/items";
type Plain = {
    type: "notice";
    notice: Notice;
} | {
    type: "sendFailed";
    conversation: Conversation;
    id: string;
    failureCode: string;
} | {
    type: "rewind" | "overflow";
};
export type AppEvent = {
    position: number;
} & (Plain | {
    type: "message";
    conversation: Conversation;
    message: TimelineItem;
});
export interface Reference {
    type: "message";
    conversation: Conversation;
    mid: number;
    id: string;
}
export type EventRecord = Plain | Reference;
export interface SavedEvents {
    acknowledged: number;
    records: Map<number, EventRecord>;
}
export class EventLog {
    #private;
    constructor(context: Context, saved: SavedEvents, find: (reference: Reference) => Promise<TimelineItem | undefined>);
    add(record: EventRecord): void;
    next(): Promise<AppEvent>;
    acknowledge(position: number): Promise<void>;
}
export {};
}
declare module "released/dist/app/index" {
export type { Change } from "released/dist/app/app_client";
export { SYSTEM } from "released/dist/app/chat";
export type { UnsentMessage } from "released/dist/app/chats";
export type { Stored, StoredValue } from "released/dist/app/directory";
export type { Draft, DraftTargets } from "released/dist/app/drafts";
export { encryptedStorage } from "released/dist/app/encrypted_storage";
export type { AppEvent } from "released/dist/app/events";
export type { TimelineItem } from "released/dist/app/items";
export type { ConversationEntry } from "released/dist/app/list";
export type { LocalSearchOptions } from "released/dist/app/local_search";
export { type Media, THUMBNAIL_BYTES_MAX } from "released/dist/app/media";
export { type Logout, type LogoutOptions, Messenger, type Status } from "released/dist/app/messenger";
export type { Observable } from "released/dist/app/observable";
export type { LogLevel, MessengerOptions } from "released/dist/app/options";
export type { OutgoingContent, SendOptions } from "released/dist/app/outbox";
export { type PeekOptions, peek } from "released/dist/app/peek";
export { type SqliteDatabase, sqliteStorage } from "released/dist/app/sqlite_storage";
export { type AppStorage, indexedDbStorage, memoryStorage, type StorageChange, StorageError, type StorageFailure, webStorage, } from "released/dist/app/storage";
export { tabTurn } from "released/dist/app/tabs";
export type { Timeline, TimelineSnapshot } from "released/dist/app/timeline";
}
declare module "released/dist/app/items" {
import type { HistoryMessage } from "released/dist/extension";
import type { Failure, Item, StoredMessage } from "released/dist/timeline_state";
import type { Change } from "released/dist/app/app_client";
import { type Media } from "released/dist/app/media";
export interface TimelineItem extends Partial<Omit<HistoryMessage, "conversation">>, Media, Partial<Failure> {
    key: string;
    state: "sending" | "failed" | "sent" | "erased" | "growing";
    id: string;
    mid: number;
    from: string;
    timestamp: number;
    reactions: HistoryMessage["reactions"];
    error?: string;
    upload?: {
        name: string;
        percent: number;
        size?: number;
    };
    change?: Change;
    joinRequest?: string;
}
export function toStoredMessage(item: Item): StoredMessage;
export function toTimelineItem(source: Item): TimelineItem;
}
declare module "released/dist/app/list" {
import { type ConversationSummary } from "released/dist/extension";
import { type Conversation } from "released/dist/model";
import type { TimelineItem } from "released/dist/app/items";
export interface ConversationEntry extends ConversationSummary {
    unsent?: TimelineItem;
    unlisted?: boolean;
}
export const blankSummary: (conversation: Conversation, topic?: string) => ConversationSummary;
export function withChangedPreview(listed: ConversationSummary, unsent: TimelineItem[], loaded: () => TimelineItem[]): ConversationSummary;
export function withUnsent(listed: ConversationSummary | undefined, unsent: TimelineItem, { conversation, topic }: {
    conversation: Conversation;
    topic?: string;
}): ConversationEntry;
}
declare module "released/dist/app/local_search" {
import type { HistoryMessage } from "released/dist/extension";
import type { Conversation } from "released/dist/model";
import { type Store } from "released/dist/app/store";
export interface LocalSearchOptions {
    conversation?: Conversation;
    limit?: number;
    offset?: number;
}
export class LocalSearch {
    #private;
    constructor(store: Store);
    find(text: string, { conversation, limit, offset }?: LocalSearchOptions): Promise<HistoryMessage[]>;
    unload(): void;
}
}
declare module "released/dist/app/media" {
import type { Content } from "released/dist/model";
export const THUMBNAIL_BYTES_MAX = 16384;
export interface Media {
    voiceMillis?: number;
    thumbnail?: {
        bytes: Uint8Array;
        mediaType: string;
    };
}
type Carrier = Pick<Content, "data" | "extend">;
export function mediaOf({ data, extend }: Carrier): Media;
export function withMedia({ data, extend, thumbnail, voiceMillis }: Carrier & Media): Carrier;
export {};
}
declare module "released/dist/app/media_cache" {
import { type DownloadOptions } from "released/dist/attachments";
import type { Bytes } from "released/dist/platform";
import type { Chat } from "released/dist/app/chat";
import type { Context } from "released/dist/app/context";
export type CacheRecord = [message: string, file: {
    id: string;
    size: number;
}][];
export class MediaCache {
    #private;
    constructor(context: Context, saved: CacheRecord);
    download(chat: Chat, mid: number, options?: DownloadOptions): Promise<Bytes>;
}
}
declare module "released/dist/app/messenger" {
import type { Client } from "released/dist/client";
import type { State } from "released/dist/connection";
import type { HistoryMessage, MentionOptions, MentionPage } from "released/dist/extension";
import type { Conversation, Profile, Room } from "released/dist/model";
import { type SignOnLogout } from "released/dist/sign_on";
import { type UnsentMessage } from "released/dist/app/chats";
import type { PushRecord } from "released/dist/app/deferred";
import { type StoredValue } from "released/dist/app/directory";
import type { Draft } from "released/dist/app/drafts";
import type { AppEvent } from "released/dist/app/events";
import type { ConversationEntry } from "released/dist/app/list";
import { type LocalSearchOptions } from "released/dist/app/local_search";
import { type Observable } from "released/dist/app/observable";
import { accountCalls, contactCalls, roomCalls } from "released/dist/app/operations";
import { type MessengerOptions } from "released/dist/app/options";
import type { Timeline } from "released/dist/app/timeline";
export interface Status {
    state: State | "suspended";
    account: string;
    ended?: "otherTab" | "loginRequired" | "loggedOut" | "otherAccount" | "closed";
    isSynced?: boolean;
    cause?: Error;
    error?: Error;
}
export interface LogoutOptions {
    discardUnsent?: boolean;
    keepKeys?: boolean;
    timeoutMs?: number;
    signOn?: SignOnLogout;
}
export interface Logout {
    deviceRemoved: boolean;
    providerUrl?: string;
}
export class Messenger {
    #private;
    readonly status: Observable<Status>;
    readonly conversations: Observable<readonly ConversationEntry[]>;
    readonly unsent: Observable<readonly UnsentMessage[]>;
    readonly drafts: Observable<readonly Draft[]>;
    readonly typing: Observable<Readonly<Record<string, readonly string[]>>>;
    readonly presence: Observable<Readonly<Record<string, string>>>;
    readonly contacts: ReturnType<typeof contactCalls>;
    readonly rooms: ReturnType<typeof roomCalls>;
    readonly account: ReturnType<typeof accountCalls>;
    static open(options: MessengerOptions): Promise<Messenger>;
    private constructor();
    get client(): Client;
    get encryption(): Client["encryption"];
    get network(): Client["network"];
    timeline(conversation: Conversation): Timeline;
    profile(account: string): StoredValue<Profile>;
    room(room: string): StoredValue<Room>;
    members(room: string): StoredValue<readonly string[]>;
    search(text: string, options?: LocalSearchOptions): Promise<HistoryMessage[]>;
    mentions(options?: MentionOptions): Promise<MentionPage>;
    report(...parameters: Parameters<Client["report"]>): Promise<void>;
    setPresence(status: string): void;
    nextEvent(): Promise<AppEvent>;
    acknowledge(position: number): Promise<void>;
    online(): Promise<void>;
    setBusy(isBusy: boolean): void;
    suspend(): Promise<void>;
    resume(): void;
    fetch(timeoutMs: number): Promise<boolean>;
    registerPush(provider: PushRecord["provider"], address: string): Promise<void>;
    unregisterPush(): Promise<void>;
    exportAccount(name?: string): AsyncGenerator<string>;
    dismissError(): void;
    close(): Promise<void>;
    logout(options?: LogoutOptions): Promise<Logout>;
    deleteAccount(password: string, name?: string): Promise<void>;
    erase(): Promise<void>;
}
}
declare module "released/dist/app/observable" {
export interface Observable<Snapshot> {
    readonly getSnapshot: () => Snapshot;
    readonly subscribe: (listener: () => void) => () => void;
}
export function isShallowEqual(one: object, other: object): boolean;
export const reuse: <Value extends object>(previous: Value | undefined, next: Value) => Value;
export class Computed<Snapshot extends object> implements Observable<Snapshot> {
    #private;
    constructor(compute: (previous?: Snapshot) => Snapshot, subscribersChanged?: () => void);
    get hasSubscribers(): boolean;
    readonly getSnapshot: () => Snapshot;
    readonly subscribe: (listener: () => void) => (() => void);
    changed(): void;
    notify(): void;
}
export function until({ subscribe }: Observable<unknown>, holds: () => boolean): Promise<void>;
}
declare module "released/dist/app/operations" {
import type { Client } from "released/dist/client";
import type { AppClient } from "released/dist/app/app_client";
export const contactCalls: (client: AppClient) => Pick<Client, "addFriend" | "block" | "blocked" | "findAccount" | "friends" | "removeFriend" | "searchPeople">;
export const roomCalls: (client: AppClient, changed: (room: string) => void) => Pick<Client, "acceptInvitation" | "addMember" | "banned" | "blockedRooms" | "configureRoom" | "continueRoom" | "createLink" | "createRoom" | "declineInvitation" | "dissolveRoom" | "invitations" | "joinByLink" | "joinRoom" | "leaveRoom" | "muteMember" | "previewLink" | "rejectJoin" | "removeMember" | "removeReaction" | "revokeLinks" | "rooms" | "searchRooms" | "updateRoom">;
export const accountCalls: (client: AppClient, profileChanged: () => void) => Pick<Client, "changePassword" | "createDeviceCredential" | "devices" | "directory" | "hasTemporaryPassword" | "limits" | "pushInfo" | "removeDevice" | "setUnlisted" | "updateProfile">;
}
declare module "released/dist/app/options" {
import type { ClientOptions } from "released/dist/messaging";
import type { AppStorage } from "released/dist/app/storage";
export type LogLevel = "error" | "warn" | "info" | "debug";
export interface MessengerOptions extends Omit<ClientOptions, "sync" | "extensions" | "localStore"> {
    storage: AppStorage;
    keep?: "all" | "drafts";
    history?: AppStorage;
    messagesMax?: number;
    pageMessages?: number;
    mediaCacheBytes?: number;
    resendWithinMs?: number;
    receiptsOnDemand?: boolean;
    durableEvents?: boolean;
    listSystem?: boolean;
    presence?: boolean;
    tabs?: string | false;
    log?: (level: LogLevel, text: string) => void;
}
export type Settings = ReturnType<typeof toSettings>;
export function toSettings(options: MessengerOptions): {
    fetch?: import("released/dist/platform").Fetch;
    url: string | string[];
    credentials: import("released/dist/connection").Credentials | import("released/dist/connection").DeviceCredentials;
    device?: {
        id?: string;
        resource?: string;
        termtyp?: number;
    };
    gaps?: boolean;
    WebSocket?: new (url: string) => import("released/dist/connection").Socket;
    timeoutMs?: number;
    outboxSize?: number;
    encryption?: import("released/dist/device_store").DeviceStore;
    storage: AppStorage;
    history?: AppStorage;
    receiptsOnDemand?: boolean;
    durableEvents?: boolean;
    listSystem?: boolean;
    presence?: boolean;
    log?: (level: LogLevel, text: string) => void;
    keep: "all" | "drafts";
    messagesMax: number;
    pageMessages: number;
    mediaCacheBytes: number;
    resendWithinMs: number;
    tabs: string | false | undefined;
};
export function checkTimeout(timeoutMs: number): void;
}
declare module "released/dist/app/outbox" {
import { type Content, type Conversation } from "released/dist/model";
import { type Failure, type Item, type Upload } from "released/dist/timeline_state";
import type { Change } from "released/dist/app/app_client";
import type { Chat } from "released/dist/app/chat";
import type { Context } from "released/dist/app/context";
import type { EventLog } from "released/dist/app/events";
import { type Media } from "released/dist/app/media";
import { type OutgoingFile } from "released/dist/app/uploads";
export interface OutgoingContent extends Content, Media {
    file?: OutgoingFile;
}
export interface SendOptions {
    id?: string;
    held?: boolean | string;
}
export interface UnsentRecord {
    conversation: Conversation;
    order: number;
    content: Content & Pick<Item, "from" | "timestamp"> & {
        id: string;
        upload?: Upload;
        change?: Change;
    };
    note?: string;
    failure?: Failure;
    topic?: string;
    rewindEpoch?: number;
    isChanged?: boolean;
}
interface Entry {
    chat: Chat;
    item: Item;
    record: UnsentRecord;
    isRepeated?: boolean;
    abort?: AbortController;
}
interface Host extends Context {
    readonly events: EventLog;
    changed(chat: Chat): void;
}
export class Outbox {
    #private;
    constructor(host: Host);
    get entries(): Pick<Entry, "chat" | "item" | "record">[];
    get isUploading(): boolean;
    restore(chat: Chat, record: UnsentRecord): void;
    add(chat: Chat, { file, ...fields }: OutgoingContent, options: SendOptions & {
        change?: Change;
    }): Promise<string>;
    retry(id: string): Promise<void>;
    cancel(id: string): Promise<void>;
    follow(chat: Chat): void;
    connectionChanged(): void;
}
export {};
}
declare module "released/dist/app/peek" {
import { type ConversationSummary } from "released/dist/extension";
import type { ClientOptions } from "released/dist/messaging";
import type { AppStorage } from "released/dist/app/storage";
export interface PeekOptions extends Pick<ClientOptions, "url" | "credentials" | "device" | "encryption" | "fetch"> {
    storage: AppStorage;
}
export function peek(options: PeekOptions, timeoutMs: number): Promise<ConversationSummary[]>;
}
declare module "released/dist/app/saved" {
import type { SavedList } from "released/dist/conversation_list";
import type { ChatRecord } from "released/dist/app/chat";
import type { PushRecord, ReadRecord } from "released/dist/app/deferred";
import type { DraftRecord } from "released/dist/app/drafts";
import type { SavedEvents } from "released/dist/app/events";
import type { CacheRecord } from "released/dist/app/media_cache";
import type { UnsentRecord } from "released/dist/app/outbox";
import { StorageError } from "released/dist/app/storage";
import { type Store } from "released/dist/app/store";
export interface DeviceRecord {
    version: number;
    id: string;
    account: string;
}
export interface Saved {
    device: DeviceRecord;
    list?: SavedList;
    chats: ChatRecord[];
    reads: ReadRecord[];
    push?: PushRecord;
    drafts: DraftRecord[];
    events: SavedEvents;
    cache: CacheRecord;
    unsent: UnsentRecord[];
    lostKeys: string[];
    error?: StorageError;
}
export function readSaved(store: Store, deviceId?: string, hasEvents?: boolean): Promise<Saved>;
}
declare module "released/dist/app/sqlite_storage" {
import type { AppStorage } from "released/dist/app/storage";
export interface SqliteDatabase {
    getAllAsync(sql: string, parameters: string[]): Promise<unknown[]>;
}
export function sqliteStorage(database: SqliteDatabase): AppStorage;
}
declare module "released/dist/app/storage" {
export type StorageChange = [key: string, value: string | undefined];
export interface AppStorage {
    readonly sharedAs?: string;
    read(prefix: string): Promise<[key: string, value: string][]>;
    write(changes: StorageChange[]): Promise<void>;
}
export type StorageFailure = "full" | "damaged" | "unavailable" | "otherAccount" | "newerVersion" | "wrongKey";
export class StorageError extends Error {
    readonly name = "StorageError";
    readonly reason: StorageFailure;
    constructor(reason: StorageFailure, message: string, options?: {
        cause: unknown;
    });
}
export function memoryStorage(): AppStorage;
export function webStorage(area: WebArea | (() => WebArea), key: string): AppStorage;
interface WebArea {
    getItem(key: string): string | null;
    setItem(key: string, value: string): void;
    removeItem(key: string): void;
}
export function indexedDbStorage(name: string): AppStorage;
export {};
}
declare module "released/dist/app/store" {
import { type Conversation } from "released/dist/model";
import { type AppStorage, StorageError } from "released/dist/app/storage";
export const chatId: (conversation: Conversation) => string;
export function conversationOf(key: string): Conversation;
export const Key: {
    readonly device: "device";
    readonly list: "list";
    readonly push: "push";
    readonly read: (chat?: string) => string;
    readonly chat: (chat?: string) => string;
    readonly messages: (id?: string) => string;
    readonly draft: (id?: string) => string;
    readonly targets: (id?: string) => string;
    readonly unsent: (id?: string) => string;
    readonly held: (id?: string) => string;
    readonly file: (id?: string) => string;
    readonly grant: (id?: string) => string;
    readonly event: (position?: number | "") => string;
    readonly acknowledged: "acknowledged";
    readonly cache: "cache";
    readonly media: (id?: string) => string;
    readonly profile: (id: string) => string;
    readonly room: (id: string) => string;
    readonly members: (id: string) => string;
};
export function draftsOnly(storage: AppStorage, history?: AppStorage): AppStorage;
export function decode(text: unknown): unknown;
export class Store {
    #private;
    constructor(storage: AppStorage, report: (error: StorageError) => void);
    get isClosed(): boolean;
    watch(prefix: string, watcher: (key: string, encoded?: string) => void): void;
    read<Value>(prefix: string): Promise<[key: string, record: Value | undefined][]>;
    get<Value>(key: string): Promise<Value | undefined>;
    readEncoded(prefix: string): Promise<[key: string, encoded: string][]>;
    set(key: string, record: unknown): void;
    flush(): Promise<void>;
    put(records: [key: string, record: unknown][]): Promise<void>;
    close(): Promise<void>;
    erase(): Promise<void>;
}
}
declare module "released/dist/app/tabs" {
export class Tab {
    #private;
    isLost: boolean;
    onLost: () => void;
    isBusy: () => boolean;
    static claim(name: string): Promise<Tab>;
    private constructor();
    release(): void;
}
export function tabTurn(name: string, signal?: AbortSignal, { now }?: {
    now?: boolean | undefined;
}): Promise<void>;
}
declare module "released/dist/app/timeline" {
import type { DownloadOptions } from "released/dist/attachments";
import type { Preferences } from "released/dist/extension";
import type { ForwardOptions } from "released/dist/forward";
import type { StreamOptions } from "released/dist/message_writer";
import type { Conversation, EditedContent, Message } from "released/dist/model";
import type { DraftTargets } from "released/dist/app/drafts";
import type { TimelineItem } from "released/dist/app/items";
import type { Observable } from "released/dist/app/observable";
import type { OutgoingContent, SendOptions } from "released/dist/app/outbox";
export interface TimelineSnapshot {
    items: readonly TimelineItem[];
    hasOlder: boolean;
    hasNewer: boolean;
    isLoading: boolean;
    isCurrent: boolean;
    error?: Error;
    draft: string;
    draftReplyTo?: number;
    draftEdit?: DraftTargets["edit"];
    pins: readonly TimelineItem[];
    quotes: Readonly<Record<number, TimelineItem | null | undefined>>;
    rewinds: number;
    typing: readonly string[];
    receipts: Readonly<Record<string, number>>;
}
export interface Timeline extends Observable<TimelineSnapshot> {
    readonly conversation: Conversation;
    send(content: string | OutgoingContent, options?: SendOptions): Promise<string>;
    edit(mid: number, content: string | EditedContent): Promise<string>;
    react(mid: number, text: string): Promise<string>;
    revoke(mid: number): Promise<string>;
    retry(id: string): Promise<void>;
    cancel(id: string): Promise<void>;
    loadOlder(): void;
    showAround(mid: number): Promise<void>;
    loadNewer(): Promise<void>;
    showNewest(count?: number): void;
    lookUp(mid: number): TimelineItem | null | undefined;
    loadPins(): Promise<void>;
    refresh(): void;
    markRead(mid?: number): Promise<void>;
    setDraft(text: string, targets?: DraftTargets): void;
    sendTyping(): void;
    download(mid: number, options?: DownloadOptions): Promise<Uint8Array<ArrayBuffer>>;
    pin(mid: number, pinned?: boolean): Promise<void>;
    forward(mid: number, to: Conversation, options?: ForwardOptions): Promise<Message>;
    burn(mid: number): Promise<void>;
    hide(): Promise<void>;
    clearHistory(): Promise<void>;
    setPreferences(preferences: Preferences): Promise<void>;
    markUnread(): Promise<void>;
    streamMessage(pieces: AsyncIterable<string> | Iterable<string>, options?: StreamOptions): Promise<{
        id: string;
        mid: number;
    }>;
    stopStream(item: Pick<TimelineItem, "from" | "id">): Promise<void>;
}
}
declare module "released/dist/app/timeline_view" {
import type { DownloadOptions } from "released/dist/attachments";
import type { Preferences } from "released/dist/extension";
import type { ForwardOptions } from "released/dist/forward";
import type { StreamOptions } from "released/dist/message_writer";
import type { Content, Conversation, Message } from "released/dist/model";
import type { Chat } from "released/dist/app/chat";
import type { Context } from "released/dist/app/context";
import type { Deferred } from "released/dist/app/deferred";
import type { Drafts, DraftTargets } from "released/dist/app/drafts";
import { type TimelineItem } from "released/dist/app/items";
import type { MediaCache } from "released/dist/app/media_cache";
import type { Outbox, OutgoingContent, SendOptions } from "released/dist/app/outbox";
import type { Timeline, TimelineSnapshot } from "released/dist/app/timeline";
export interface TimelineHost extends Context {
    readonly outbox: Outbox;
    readonly deferred: Deferred;
    readonly drafts: Drafts;
    readonly media: MediaCache;
    typingChanged(): void;
}
export class TimelineView implements Timeline {
    #private;
    readonly getSnapshot: () => TimelineSnapshot;
    readonly subscribe: (listener: () => void) => (() => void);
    constructor(host: TimelineHost, chat: Chat);
    get conversation(): Conversation;
    get typing(): string[];
    send(content: string | OutgoingContent, { id, held }?: SendOptions): Promise<string>;
    edit(mid: number, content: string | Content): Promise<string>;
    react(mid: number, text: string): Promise<string>;
    revoke(mid: number): Promise<string>;
    retry(id: string): Promise<void>;
    cancel(id: string): Promise<void>;
    loadOlder(): void;
    showAround(mid: number): Promise<void>;
    loadNewer(): Promise<void>;
    showNewest(count?: number): void;
    lookUp(mid: number): TimelineItem | null | undefined;
    loadPins(): Promise<void>;
    pinsChanged(): void;
    sendTyping(): void;
    download(mid: number, options?: DownloadOptions): Promise<Uint8Array<ArrayBuffer>>;
    pin(mid: number, pinned?: boolean): Promise<void>;
    forward(mid: number, to: Conversation, options?: ForwardOptions): Promise<Message>;
    burn(mid: number): Promise<void>;
    hide(): Promise<void>;
    clearHistory(): Promise<void>;
    setPreferences(preferences: Preferences): Promise<void>;
    markUnread(): Promise<void>;
    streamMessage(pieces: AsyncIterable<string> | Iterable<string>, options?: StreamOptions): Promise<{
        id: string;
        mid: number;
    }>;
    stopStream({ from, id }: Pick<TimelineItem, "from" | "id">): Promise<void>;
    refresh(): void;
    verify(): void;
    markRead(upTo?: number): Promise<void>;
    setDraft(text: string, targets?: DraftTargets): void;
    setTyping(account: string, isTyping: boolean): void;
    setReceipt(account: string, mid: number): void;
    connectionChanged(): void;
    changed(): void;
}
}
declare module "released/dist/app/uploads" {
import { type Resumption, type UploadOptions } from "released/dist/attachments";
import type { Reservation } from "released/dist/messaging";
import type { Attachment, Conversation } from "released/dist/model";
import type { Bytes } from "released/dist/platform";
import type { Context } from "released/dist/app/context";
export type OutgoingFile = Blob | ({
    bytes: Uint8Array;
} & Pick<UploadOptions, "name" | "mediaType">);
export interface QueuedFile {
    bytes: Blob | Bytes;
    name: string;
    mediaType?: string;
    reservation?: Reservation;
}
export function copyFile(file: OutgoingFile, isStored: boolean): Promise<QueuedFile>;
export function upload({ client, store }: Context, { conversation, id, held }: {
    conversation: Conversation;
    id: string;
    held?: QueuedFile;
}, options: UploadOptions & Required<Pick<Resumption, "isWanted">>): Promise<Attachment>;
}
declare module "released/dist/attachments" {
export interface UploadOptions {
    name?: string;
    mediaType?: string;
    onProgress?: (sent: number, total: number) => void;
    signal?: AbortSignal;
}
export interface Resumption {
    isResumed?: boolean;
    isWanted?(): boolean;
}
export interface DownloadOptions {
    start?: number;
    end?: number;
    signal?: AbortSignal;
}
export function shortenName(name: string): string;
export function truncate(text: string, bytesMax: number): string;
export const sizeOf: (file: Blob | Uint8Array) => number;
export function mayResume(error: unknown): boolean;
export function rangeOf({ start, end }: DownloadOptions, size: number): [start: number, end: number];
}
declare module "released/dist/call_capture" {
import type { Sending } from "released/dist/call_media";
export interface CallDevices {
    microphone?: string;
    camera?: string;
}
export class CallCapture {
    #private;
    readonly stream: MediaStream;
    onChange: () => void;
    static open(devices: CallDevices, video: boolean): Promise<CallCapture>;
    private constructor();
    get sending(): Sending;
    get hasMicrophone(): boolean;
    setMuted(isMuted: boolean): void;
    setCamera(isOn: boolean): Promise<void>;
    setScreen(isOn: boolean): Promise<void>;
    reopen(device: keyof CallDevices): Promise<void>;
    close(): void;
}
}
declare module "released/dist/call_media" {
import { TimError } from "released/dist/errors";
import type { IceServers } from "released/dist/extension";
export type MediaSignal = {
    type: "offer" | "answer";
    sdp: string;
} | {
    type: "candidate";
    candidate: string;
    sdpMid: string | null;
    sdpMLineIndex: number | null;
};
export interface Sending {
    audio: boolean;
    video: boolean;
    screen?: boolean;
}
export interface MediaHost {
    servers(): Promise<Omit<IceServers, "serverTime">>;
    sending(): Sending;
    send(signal: MediaSignal): void;
    linkChanged(isUp: boolean): void;
    peerChanged(sending: Sending): void;
    peerLeft(): void;
    failed(error: unknown): void;
}
const FAILURES: {
    noResponse: string;
    peerFailed: string;
    noRelay: string;
    relayUnreachable: string;
    noPath: string;
    connectionLost: string;
};
type Failure = keyof typeof FAILURES;
export function callFailure(reason: Failure): TimError;
export class CallMedia {
    #private;
    connection?: RTCPeerConnection;
    readonly remoteAudio: MediaStream;
    readonly remoteVideo: MediaStream;
    constructor(host: MediaHost, isCaller: boolean, localStream: MediaStream);
    receive(signals: Promise<MediaSignal[]>): void;
    tracksChanged(): void;
    diagnose(): Failure | undefined;
    close(): void;
}
export {};
}
declare module "released/dist/call_recovery" {
import { type Signal } from "released/dist/call_signals";
import type { Client } from "released/dist/client";
import type { Edit, Message } from "released/dist/model";
export interface CallStore {
    get(): string | null | undefined;
    set(text: string | undefined): void;
}
interface Saved {
    id: string;
    peer: string;
    mid: number;
    record?: Signal;
}
interface Host {
    receive(message: Message): Promise<void>;
    edited(edit: Edit): void;
}
export class CallRecovery {
    #private;
    constructor(store?: CallStore);
    save(saved: Saved): void;
    forget(id: string): void;
    resume(client: Client, host: Host): Promise<void>;
}
export {};
}
declare module "released/dist/call_signals" {
import type { Content } from "released/dist/model";
export const MEDIA_SIGNALS_MAX = 1000;
const OUTCOMES: readonly ["answered", "completed", "missed", "declined", "busy", "failed", "crossed"];
const REASONS: readonly ["hungUp", "declined", "busy", "failed"];
export type Outcome = (typeof OUTCOMES)[number];
export type Signal = {
    type: "invite";
    id: string;
    video: boolean;
    key: string;
} | {
    type: "record";
    id: string;
    video: boolean;
    outcome: Outcome;
    seconds?: number;
} | {
    type: "accept";
    id: string;
    key: string;
} | {
    type: "end";
    id: string;
    reason: (typeof REASONS)[number];
    key?: string;
} | {
    type: "media";
    id: string;
    to: string;
    number: number;
    data: string;
};
export interface CallRecord {
    video: boolean;
    outcome?: Outcome;
    seconds?: number;
}
type Carrier = Pick<Content, "extend" | "forwarded">;
export function toSignal({ extend, forwarded }: Carrier): Signal | undefined;
export function callRecord(message: Carrier): CallRecord | undefined;
export function formatDuration(seconds: number): string;
export function toContent(signal: Signal): Content;
export {};
}
declare module "released/dist/call_state" {
import type { Signal } from "released/dist/call_signals";
export const RING_MS = 60000;
export type Phase = "calling" | "ringing" | "answering" | "connecting" | "connected" | "reconnecting" | "ended";
export type EndReason = "hungUp" | "missed" | "declined" | "busy" | "failed" | "answeredElsewhere" | "crossed";
export interface CallData {
    id: string;
    peer: string;
    video: boolean;
    outgoing: boolean;
    phase: Phase;
    key?: string;
    peerKey?: string;
    deadline: number;
    connectedAt?: number;
    received: number;
    endReason?: EndReason;
}
export type Input = {
    kind: "start";
    id: string;
    peer: string;
    video: boolean;
    key: string;
} | {
    kind: "answer";
    key: string;
} | {
    kind: "hangUp" | "fail" | "linkUp" | "linkDown" | "tick";
} | {
    kind: "signal";
    peer: string;
    signal: Signal;
    own?: boolean;
    age?: number;
};
export type Effect = {
    kind: "send";
    peer: string;
    signal: Signal;
} | {
    kind: "open";
    number: number;
    data: string;
};
export class CallState {
    #private;
    call?: CallData;
    get active(): CallData | undefined;
    apply(input: Input, now: number): Effect[];
}
}
declare module "released/dist/calls" {
import { type CallDevices } from "released/dist/call_capture";
import { type Sending } from "released/dist/call_media";
import { type CallStore } from "released/dist/call_recovery";
import { type EndReason, type Phase } from "released/dist/call_state";
import type { Client } from "released/dist/client";
import { type Edit, type Message } from "released/dist/model";
export { type CallRecord, callRecord, formatDuration, type Outcome } from "released/dist/call_signals";
export type { CallDevices, CallStore, EndReason, Phase, Sending };
export interface CallOptions {
    relayOnly?: boolean;
    devices?: CallDevices;
    store?: CallStore;
}
export interface Call {
    id: string;
    peer: string;
    video: boolean;
    outgoing: boolean;
    phase: Phase;
    connectedAt?: number;
    endReason?: EndReason;
    error?: unknown;
    localStream?: MediaStream;
    remoteAudio?: MediaStream;
    remoteVideo?: MediaStream;
    sending: Sending;
    receiving: Sending;
    microphoneLost?: boolean;
}
export interface CallEvents {
    change: Call;
    sent: Message;
    edited: Edit;
}
export class Calls {
    #private;
    constructor(client: Client, options?: CallOptions);
    get current(): Call | undefined;
    get connection(): RTCPeerConnection | undefined;
    on<Name extends keyof CallEvents>(name: Name, handler: (event: CallEvents[Name]) => unknown): () => void;
    start(account: string, { video }?: {
        video?: boolean | undefined;
    }): Promise<void>;
    answer({ video }?: {
        video?: boolean | undefined;
    }): Promise<void>;
    hangUp(): void;
    setMuted(isMuted: boolean): void;
    setCamera(isOn: boolean): Promise<void>;
    setScreen(isOn: boolean): Promise<void>;
    setDevice(device: keyof CallDevices, deviceId?: string): Promise<void>;
    close(): void;
    receive(message: Message | Edit): Promise<void>;
}
}
declare module "released/dist/client" {
import { type ForwardOptions } from "released/dist/forward";
import { Management } from "released/dist/management";
import { MessageWriter, type StreamOptions } from "released/dist/message_writer";
import type { ClientOptions } from "released/dist/messaging";
import { type Content, type Conversation, type GrowingMessage, type Message, type Presence, type Profile, type Room } from "released/dist/model";
import type { PrivateContacts } from "released/dist/private_contacts";
import { type SearchOptions, type SearchPage } from "released/dist/search";
export class Client extends Management {
    #private;
    constructor(options: ClientOptions);
    send(to: Conversation, content: string | Content, { id }?: {
        id?: string | number;
    }): Promise<Message>;
    startMessage(to: Conversation, { replyTo, mentions, extend }?: StreamOptions): Promise<MessageWriter>;
    streamMessage(to: Conversation, pieces: AsyncIterable<string> | Iterable<string>, options?: StreamOptions): Promise<{
        id: string;
        mid: number;
    }>;
    stopStream({ conversation, from, id }: Pick<GrowingMessage, "conversation" | "from" | "id">): Promise<void>;
    forward(from: Conversation, mid: number, to: Conversation, options?: ForwardOptions): Promise<Message>;
    search(text: string, { conversation, cursor, limit }?: SearchOptions): Promise<SearchPage>;
    sendTransient(to: Conversation, content: string | Content): boolean;
    revoke(conversation: Conversation, mid: number): Promise<void>;
    burn(conversation: Conversation, mid: number): Promise<void>;
    history(conversation: Conversation, { before, pageSize }?: {
        before?: number | undefined;
        pageSize?: number | undefined;
    }): AsyncGenerator<Message>;
    privateContacts(): Promise<PrivateContacts>;
    hasPrivateContacts(): Promise<boolean>;
    exportAccount(name?: string): AsyncGenerator<string>;
    deleteAccount(password: string, name?: string): Promise<void>;
    sendPresence(presence: Presence, to?: string[]): boolean;
    friends(): Promise<string[]>;
    addFriend(account: string, greeting?: string): Promise<void>;
    removeFriend(account: string): Promise<void>;
    block(account: string): Promise<void>;
    blocked(): Promise<string[]>;
    profiles(accounts: string[]): Promise<Map<string, Profile>>;
    updateProfile(profile: Profile): Promise<void>;
    changePassword(oldPassword: string, newPassword: string): Promise<void>;
    createRoom(topic: string, { open }?: {
        open?: boolean | undefined;
    }): Promise<string>;
    continueRoom(earlier: string): Promise<{
        room: string;
        leftOut: string[];
    }>;
    joinRoom(room: string, text?: string): Promise<void>;
    leaveRoom(room: string, { block }?: {
        block?: boolean | undefined;
    }): Promise<void>;
    dissolveRoom(room: string): Promise<void>;
    addMember(room: string, account: string): Promise<void>;
    rejectJoin(room: string, account: string): Promise<void>;
    removeMember(room: string, account: string, { ban }?: {
        ban?: boolean | undefined;
    }): Promise<void>;
    rooms(): Promise<string[]>;
    blockedRooms(): Promise<string[]>;
    members(room: string): Promise<string[]>;
    banned(room: string): Promise<string[]>;
    roomDetails(rooms: string[]): Promise<Map<string, Room>>;
    updateRoom(room: string, details: Room): Promise<void>;
    createVirtualRoom(): Promise<string>;
    removeVirtualRoom(room: string): Promise<void>;
    allowPush(room: string, account: string, allowed?: boolean): Promise<void>;
    subscribe(room: string): Promise<void>;
    unsubscribe(room: string): Promise<void>;
    pushStream(room: string, data: Uint8Array, dtype?: number): boolean;
}
}
declare module "released/dist/connection" {
import { TimError } from "released/dist/errors";
import { type Account, type HttpOptions } from "released/dist/http";
import type { Events } from "released/dist/model";
import { type Bytes, type Frame } from "released/dist/wire";
export type Credentials = Account | (Partial<Account> & {
    token: string | (() => string | Promise<string>);
});
export type DeviceCredentials = Partial<Account> & {
    credential: string;
};
export type State = Events["state"]["state"];
export interface Socket {
    binaryType: string;
    readonly readyState?: number;
    addEventListener(type: "open" | "error", listener: () => void): void;
    addEventListener(type: "message", listener: (event: {
        data: unknown;
    }) => void): void;
    addEventListener(type: "close", listener: (event: {
        code: number;
        reason: string;
    }) => void): void;
    send(data: Bytes): void;
    close(code?: number): void;
    terminate?(): void;
}
export interface ConnectionOptions extends HttpOptions {
    url: string | string[];
    credentials: Credentials | DeviceCredentials;
    device?: {
        id?: string;
        resource?: string;
        termtyp?: number;
    };
    extensions?: boolean;
    localStore?: boolean;
    gaps?: boolean;
    WebSocket?: new (url: string) => Socket;
}
interface Listener {
    state(change: Events["state"]): void;
    frame(frame: Frame): void;
    oversized(size: number, error: TimError): void;
}
export class Connection {
    #private;
    state?: State;
    account: string;
    server?: string;
    rewindEpoch: number;
    generation: number;
    standby?: {
        url: string;
        credential: string;
    };
    atStandby?: Connection["standby"];
    constructor(options: ConnectionOptions, listener: Listener);
    get url(): string;
    get isOpening(): boolean;
    updatePassword(password: string): void;
    updateCredential(credential: string): void;
    skipBackoff(): void;
    probe(limitMs: number): void;
    disconnect(): void;
    start(): void;
    send(frame: Bytes): void;
    reconnect(error: TimError, draining?: boolean): void;
    close(error?: TimError): void;
}
export {};
}
declare module "released/dist/conversation_list" {
import { type ConversationSummary, type Preferences, type Response, type WireConversation } from "released/dist/extension";
import { type Conversation, type Message } from "released/dist/model";
export const Accuracy: {
    readonly Exact: 0;
    readonly Approximate: 1;
    readonly Unknown: 2;
};
export type Accuracy = (typeof Accuracy)[keyof typeof Accuracy];
export interface SavedList {
    version: 1;
    account: string;
    token?: string;
    rewindEpoch?: number;
    items: WireConversation[];
}
interface Received {
    mid: number;
    isMention: boolean;
}
export interface Changes {
    preview?: Message;
    received?: Received[];
    mentioned?: number[];
    sentMid?: number;
    readMid?: number;
    peerReadMid?: number;
    preferences?: Preferences;
    isStale?: boolean;
}
export class ConversationList {
    #private;
    constructor(saved?: SavedList);
    get token(): string | undefined;
    get items(): readonly ConversationSummary[];
    get accuracy(): Accuracy;
    get(conversation: Conversation): ConversationSummary | undefined;
    save(): SavedList;
    setAccount(account: string): void;
    clear(): void;
    rewound(): void;
    apply({ conversations, removed, token }: Response): void;
    predict(conversation: Conversation, changes: Changes): Accuracy;
    beginSync(): void;
    completeSync(): void;
}
export function afterMessage(message: Message, me: string): Changes;
export const byRank: (a: ConversationSummary, b: ConversationSummary) => number;
export {};
}
declare module "released/dist/device_keys" {
import { type DeviceStore } from "released/dist/device_store";
import type { Response } from "released/dist/extension";
export interface Host {
    account(): string;
    request(op: string, fields?: object): Promise<Response>;
}
export interface PrivateHost {
    url(): string;
    mailboxInfo(url: string): Promise<string>;
    callMailbox(url: string, request: string): Promise<string>;
    put(url: string, key: string, request: string): Promise<string>;
    keysChanged(): void;
}
export class DeviceKeys {
    #private;
    privateHost?: PrivateHost;
    constructor(host: Host, store: DeviceStore, deviceId: string);
    exist(): Promise<boolean>;
    refresh(): Promise<void>;
    rewound(): Promise<void>;
    delete(): Promise<void>;
    run<Result = void>(operation: string, fields?: object): Promise<Result>;
}
}
declare module "released/dist/device_store" {
export interface DeviceStore {
    load(account: string): Promise<Uint8Array | undefined>;
    save(account: string, state: Uint8Array | undefined, previous: Uint8Array | undefined): Promise<boolean>;
}
export const sameBytes: (one?: Uint8Array, other?: Uint8Array) => boolean;
export function indexedDbStore(name?: string, onEvictable?: (isNew: boolean) => void): DeviceStore;
}
declare module "released/dist/encrypted_messages" {
import type { DeviceKeys, Host } from "released/dist/device_keys";
import { type HistoryMessage } from "released/dist/extension";
import { type Content, type Conversation, type Event, type Message, type Outgoing } from "released/dist/model";
export const KEY_EPOCH = "e2";
export const RING = "timcluster.ring";
interface MessageHost extends Host {
    listedAsEncrypted(conversation: Conversation): boolean | undefined;
    timeoutMs: number;
    outboxSize: number;
}
export class EncryptedMessages {
    #private;
    constructor(keys: DeviceKeys, host: MessageHost);
    markEncrypted(conversation: Conversation): void;
    isEncrypted(conversation: Conversation): Promise<boolean>;
    send(to: Conversation, outgoing: Outgoing, submit: (content: Content) => Promise<Message>, original: () => Promise<Message | undefined>): Promise<Message>;
    decryptEvent(event: Event): Promise<Event | undefined>;
    decryptPage<Item extends Message & Partial<Pick<HistoryMessage, "reactions">>>(conversation: Conversation, page: Item[]): Promise<Item[]>;
    inLane<Result>(lane: string, send: () => Promise<Result>): Promise<Result>;
}
export {};
}
declare module "released/dist/encryption" {
import type { DeviceKeys, Host } from "released/dist/device_keys";
import type { Conversation, Member } from "released/dist/model";
export type EncryptionStatus = "notSetUp" | "needsRecoveryKey" | "ready" | "removed";
export interface Identity {
    fingerprint: string;
    trust: "unverified" | "verified" | "changed";
}
export interface KeyDevice {
    id: string;
    name: string;
    addedMs: number;
    current: boolean;
}
export class Encryption {
    #private;
    constructor(keys: DeviceKeys, host: Host, enabled: (conversation: Conversation) => void);
    status(): Promise<EncryptionStatus>;
    generateRecoveryKey(): Promise<string>;
    create(recoveryKey: string, deviceName: string): Promise<void>;
    reset(recoveryKey: string, deviceName: string): Promise<void>;
    addDevice(recoveryKey: string, deviceName: string): Promise<void>;
    setUpAddress(recoveryKey: string, deviceName: string): Promise<void>;
    devices(): Promise<KeyDevice[]>;
    removeDevice(recoveryKey: string, id: string): Promise<void>;
    deleteLocalKeys(): Promise<void>;
    fingerprint(): Promise<string | undefined>;
    identity(account: string): Promise<Identity | undefined>;
    verify(account: string, fingerprint: string): Promise<void>;
    accept(account: string, fingerprint: string): Promise<void>;
    names(): Promise<Map<string, string>>;
    setName(account: string, name: string): Promise<void>;
    enable(conversation: Conversation): Promise<void>;
    members(room: string): Promise<Member[]>;
    admit(room: string, accounts: string[]): Promise<void>;
}
}
declare module "released/dist/errors" {
import type { Payload } from "released/dist/wire";
export const Code: {
    readonly Exists: 4101;
    readonly WrongPassword: 4102;
    readonly Invalid: 4104;
    readonly Forbidden: 4105;
    readonly UnknownAccount: 4106;
    readonly Disabled: 4107;
    readonly Dissolved: 4108;
    readonly NotFound: 4109;
    readonly Blocked: 4110;
    readonly Limit: 4111;
    readonly Token: 4115;
    readonly Repeated: 4117;
    readonly Database: 5103;
    readonly Overloaded: 5104;
};
export type ErrorKind = "rejected" | "unsupported" | "timeout" | "disconnected" | "closed" | "loggedOut" | "queueFull" | "handler" | "encryption";
export class TimError extends Error {
    readonly name = "TimError";
    readonly kind: ErrorKind;
    readonly code?: number;
    readonly timCode?: string;
    readonly status?: number;
    readonly reason?: string;
    readonly account?: string;
    constructor(kind: ErrorKind, message: string, options?: Partial<Pick<TimError, "code" | "status" | "reason" | "account" | "cause">>);
    get temporary(): boolean;
}
export const isOutage: ({ temporary, kind }: TimError) => boolean;
export function outdatedMid(): TimError;
export const streamStopped: (account: string) => TimError;
export function rejection({ error, timType }: Payload): TimError;
}
declare module "released/dist/extension" {
import { type Attachment, type Conversation, type Event, type Message, type Reaction } from "released/dist/model";
import { type Int64, type Payload } from "released/dist/wire";
export type Contact = "friend" | "incoming" | "outgoing" | "blocked" | "self" | "none";
export interface UnseenMention {
    mid: number;
    readMid: number;
}
export interface Preferences {
    pinned?: boolean;
    muted?: boolean;
    markedUnread?: boolean;
}
export interface MentionOptions {
    conversation?: Conversation;
    token?: string;
    limit?: number;
}
export interface MentionPage {
    messages: HistoryMessage[];
    next?: string;
}
export interface ConversationSummary {
    key: string;
    conversation: Conversation;
    timestamp: number;
    preview?: Message;
    unread: number;
    mentions: number;
    unseenMentions?: readonly UnseenMention[];
    markedUnread?: boolean;
    clearedMid: number;
    expiredMid?: number;
    revision?: string;
    readMid: number;
    peerReadMid: number;
    pinned: boolean;
    muted: boolean;
    encrypted: boolean;
    contact?: Contact;
    topic?: string;
    members?: number;
    moderator: boolean;
    closed: boolean;
    historyHidden: boolean;
    announcement: boolean;
    invited: boolean;
    invitedBy?: string;
    mutedUntil?: number;
}
export interface ConversationPage {
    conversations: ConversationSummary[];
    removed: string[];
    token: string;
    more: boolean;
}
export interface HistoryMessage extends Message {
    editedAt?: number;
    editedAtNs?: string;
    reactions: Reaction[];
    udshow?: number;
    extra?: Record<string, string>;
}
export interface HistoryPage {
    messages: HistoryMessage[];
    more: boolean;
}
export interface Device {
    id: string;
    resource?: string;
    lastLogin: number;
    current: boolean;
}
export interface RoomInvitation {
    account: string;
    invitedBy?: string;
    timestamp: number;
}
export interface DirectorySettings {
    enabled: boolean;
    unlisted: boolean;
    nonFriendMessages: boolean;
    presence?: boolean;
}
export interface DirectoryOptions {
    token?: string;
    limit?: number;
}
export interface DirectoryPage {
    next?: string;
    partial?: boolean;
}
export interface Person {
    account: string;
    name: string;
}
export interface PeoplePage extends DirectoryPage {
    people: Person[];
}
export interface OpenRoomPage extends DirectoryPage {
    rooms: OpenRoom[];
}
export interface OpenRoom {
    room: string;
    topic: string;
    members: number;
}
export interface Limits {
    attachmentBytesMax: number;
    attachmentQuotaBytes: number;
    attachmentUsedBytes: number;
}
export interface PushInfo {
    providers: ("web" | "apns" | "fcm")[];
    vapidKey?: string;
}
export interface IceServers {
    iceServers: {
        urls: string[];
        username?: string;
        credential?: string;
    }[];
    iceTransportPolicy: "all" | "relay";
    serverTime: number;
}
interface Target {
    peer?: string;
    room?: string;
}
type Converted = "key" | "conversation" | "timestamp" | "preview" | "mutedUntil";
export interface WireConversation extends Target, Partial<Omit<ConversationSummary, Converted>> {
    key: string;
    timestamp: Int64;
    preview?: Payload;
    mutedUntil?: Int64;
}
interface WireHistoryItem {
    message: Payload;
    editedAt?: Int64;
    reactions?: {
        account: string;
        text: string;
        timestamp: Int64;
        data?: string;
    }[];
}
export interface Response {
    event?: Target & {
        kind: string;
        account?: string;
        mid?: number;
        messageId?: Int64;
        offset?: number;
        text?: string;
        rewindEpoch?: number;
        receipts?: {
            account: string;
            mid: number;
        }[];
    };
    more?: boolean;
    token?: string;
    conversations?: WireConversation[];
    removed?: string[];
    messages?: WireHistoryItem[];
    receipts?: {
        account: string;
        mid: number;
    }[];
    attachment?: Attachment & {
        path: string;
        expiresAt: Int64;
        resumable?: boolean;
    };
    devices?: (Omit<Device, "lastLogin"> & {
        lastLogin: Int64;
    })[];
    limits?: Limits;
    push?: PushInfo;
    records?: unknown[];
    epoch?: string;
    network?: object;
    account?: string;
    room?: string;
    expiresAt?: Int64;
    mid?: number;
    ice?: IceServers;
    directory?: DirectorySettings;
    people?: Person[];
    openRooms?: OpenRoom[];
    invitations?: {
        account: string;
        invitedBy?: string;
        timestamp: Int64;
    }[];
    partial?: boolean;
    tokenHandle?: string;
    tokenSuffix?: string;
    temporaryPassword?: boolean;
    settings?: string;
    linkPreview?: {
        room: string;
        topic?: string;
        members: number;
        invitedBy: string;
    };
}
export const toTarget: ({ account, room }: Conversation) => Target;
export const fromTarget: ({ peer, room }: Target) => Conversation;
export function toSummary(wire: WireConversation, me: string): ConversationSummary;
export function unseenAfter(mentions: readonly UnseenMention[] | undefined, position: number): readonly UnseenMention[] | undefined;
export function toHistoryMessage({ message, editedAt, reactions }: WireHistoryItem, me: string): HistoryMessage;
export function toNotification({ event }: Response): Event | undefined;
export function required<Value>(value: Value | undefined, name: string): Value;
export {};
}
declare module "released/dist/find_room" {
import type { Client } from "released/dist/client";
export function findRoom(client: Pick<Client, "roomDetails">, name: string): Promise<string | undefined>;
}
declare module "released/dist/forward" {
import type { Messaging } from "released/dist/messaging";
import type { Content, Conversation } from "released/dist/model";
export interface ForwardOptions {
    allowPlaintext?: boolean;
}
export function forwardedContent(client: Messaging, { from, mid, to, allowPlaintext }: ForwardOptions & {
    from: Conversation;
    mid: number;
    to: Conversation;
}, copy: () => Promise<string>): Promise<Content>;
}
declare module "released/dist/http" {
import { type Bytes, type Fetch } from "released/dist/platform";
export interface Account {
    name: string;
    password: string;
    domain?: string;
}
export interface HttpOptions {
    fetch?: Fetch;
}
export const httpUrl: (url: string, path: string) => string;
export function post(url: string, frame: Bytes, options: HttpOptions): Promise<string>;
export function register(url: string, account: Account, invitationCode?: string, options?: HttpOptions): Promise<string>;
export function requestToken(url: string, account: Account, options?: HttpOptions): Promise<string>;
export function route(url: string, account: string, options?: HttpOptions): Promise<unknown[]>;
}
declare module "released/dist/index" {
export { displayAddress, isMeantAsAddress, parseAddress, readAddress } from "released/dist/address";
export type { DownloadOptions, UploadOptions } from "released/dist/attachments";
export { type CallRecord, callRecord, formatDuration } from "released/dist/call_signals";
export { Client } from "released/dist/client";
export type { Credentials, DeviceCredentials, Socket, State } from "released/dist/connection";
export type { SavedList } from "released/dist/conversation_list";
export { type DeviceStore, indexedDbStore } from "released/dist/device_store";
export type { Encryption, EncryptionStatus, Identity, KeyDevice } from "released/dist/encryption";
export { Code, type ErrorKind, TimError } from "released/dist/errors";
export type { Contact, ConversationPage, ConversationSummary, Device, DirectoryOptions, DirectorySettings, HistoryMessage, HistoryPage, IceServers, Limits, MentionOptions, MentionPage, OpenRoom, OpenRoomPage, PeoplePage, Person, Preferences, PushInfo, RoomInvitation, UnseenMention, } from "released/dist/extension";
export { findRoom } from "released/dist/find_room";
export type { ForwardOptions } from "released/dist/forward";
export { type Account, type HttpOptions, register, requestToken } from "released/dist/http";
export type { Report, ReportReason } from "released/dist/management";
export type { MessageWriter, StreamOptions } from "released/dist/message_writer";
export type { ClientOptions } from "released/dist/messaging";
export { type Attachment, type Content, type Conversation, conversationId, type Edit, type EditedContent, type Events, type GrowingMessage, type Member, type Message, mentionsAccount, type Notice, newMessageId, type Presence, type Profile, type Protection, type Reaction, type ReactionChange, type Room, } from "released/dist/model";
export { nameMatcher } from "released/dist/names";
export { type HostChoice, isNetworkId, type JoinMode, type Network, type NetworkCluster, type NetworkStatus, type WaitingWrites, } from "released/dist/network";
export type { Fetch, HttpResponse } from "released/dist/platform";
export type { PrivateContacts } from "released/dist/private_contacts";
export type { PrivateContact, PrivateInvitation, PrivateInviter, PrivateMessage } from "released/dist/private_model";
export { hostsOfKey, type KeyLogin, type KeyLoginOptions, keyWithHosts, logInWithKey } from "released/dist/recovery";
export type { SearchOptions, SearchPage } from "released/dist/search";
export type { SearchCursor } from "released/dist/search_cursor";
export { beginSignOn, endSignOn, finishSignOn, type SignedOn, SignOnError, type SignOnLogout, type SignOnProvider, type SignOnRequest, signOnProviders, } from "released/dist/sign_on";
}
declare module "released/dist/mailbox_connection" {
import type { Socket } from "released/dist/connection";
import { TimError } from "released/dist/errors";
import { type Payload } from "released/dist/wire";
export type SocketClass = new (url: string) => Socket;
export interface MailboxListener {
    pushed(mailbox: string): void;
    interrupted(): void;
    idle(): void;
}
export class Late extends TimError {
    readonly settled: Promise<void>;
    constructor(url: string, settled: Promise<void>);
}
export class MailboxConnection {
    #private;
    usedAt: number;
    hasSubscriptions: boolean;
    constructor(url: string, WebSocket: SocketClass, listener: MailboxListener);
    info(): Promise<string>;
    connect(): Promise<string>;
    call(request: {
        op: string;
    }): Promise<Payload>;
    put(key: string, request: {
        op: string;
    }): Promise<object>;
    briefly<Result>(response: Promise<Result>): Promise<Result>;
    close(): void;
}
}
declare module "released/dist/management" {
import { type Device, type DirectoryOptions, type DirectorySettings, type IceServers, type Limits, type OpenRoomPage, type PeoplePage, type PushInfo, type RoomInvitation } from "released/dist/extension";
import { type ClientOptions, Messaging } from "released/dist/messaging";
import type { Content, Conversation, Message, Room } from "released/dist/model";
export type ReportReason = "spam" | "harassment" | "violence" | "sexual" | "illegal" | "other";
export interface Report {
    reason: ReportReason;
    mid?: number;
    comment?: string;
    disclosedText?: string;
    seenText?: string;
}
export class Management extends Messaging {
    #private;
    constructor(options: ClientOptions);
    report(conversation: Conversation, report: Report): Promise<void>;
    muteMember(room: string, account: string, seconds: number): Promise<void>;
    configureRoom(room: string, settings: {
        closed?: boolean;
        historyHidden?: boolean;
        announcement?: boolean;
    } & Pick<Room, "mentionEveryone">): Promise<void>;
    removeReaction(room: string, mid: number, account: string): Promise<void>;
    acceptInvitation(room: string): Promise<void>;
    declineInvitation(room: string): Promise<void>;
    invitations(room: string, limit?: number): Promise<RoomInvitation[]>;
    createLink(room: string, seconds: number): Promise<{
        token: string;
        expiresAt: number;
    }>;
    revokeLinks(room: string): Promise<void>;
    previewLink(token: string): Promise<{
        room: string;
        name: string;
        members: number;
        inviter: string;
    }>;
    joinByLink(token: string): Promise<string>;
    directory(): Promise<DirectorySettings>;
    setUnlisted(unlisted: boolean): Promise<DirectorySettings>;
    searchPeople(text?: string, { token, limit }?: DirectoryOptions): Promise<PeoplePage>;
    searchRooms(text?: string, { token, limit }?: DirectoryOptions): Promise<OpenRoomPage>;
    watchPresence(accounts: string[]): Promise<void>;
    findAccount(name: string, domain?: string): Promise<string | undefined>;
    createDeviceCredential(): Promise<{
        credential: string;
        expiresAt: number;
    }>;
    devices(): Promise<Device[]>;
    removeDevice(device: string): Promise<void>;
    limits(): Promise<Limits>;
    hasTemporaryPassword(): Promise<boolean>;
    pushInfo(): Promise<PushInfo>;
    registerPush(provider: PushInfo["providers"][number], address: string): Promise<void>;
    unregisterPush(): Promise<void>;
    iceServers(): Promise<IceServers>;
    sendApplicationMessage(to: Conversation, content: Content): Promise<Message>;
}
}
declare module "released/dist/message_writer" {
import type { TimError } from "released/dist/errors";
import type { Content } from "released/dist/model";
export type StreamOptions = Pick<Content, "replyTo" | "mentions" | "extend">;
export interface Sink {
    append(offset: number, text: string): Promise<unknown>;
    finish(offset: number): Promise<number>;
    abort?(): Promise<number | undefined>;
    stopped?: Promise<TimError>;
}
export function collect(send: (text: string) => Promise<number>): Sink;
export class MessageWriter {
    #private;
    readonly id: string;
    readonly stopped: Promise<TimError>;
    constructor(id: string, sink: Sink);
    write(text: string): Promise<void>;
    finish(): Promise<{
        id: string;
        mid: number;
    }>;
    abort(): Promise<{
        id: string;
        mid?: number;
    }>;
}
}
declare module "released/dist/messaging" {
import { type DownloadOptions, type Resumption, type UploadOptions } from "released/dist/attachments";
import type { SavedList } from "released/dist/conversation_list";
import { DeviceKeys } from "released/dist/device_keys";
import type { DeviceStore } from "released/dist/device_store";
import { EncryptedMessages } from "released/dist/encrypted_messages";
import { Encryption } from "released/dist/encryption";
import { type ConversationPage, type ConversationSummary, type HistoryMessage, type HistoryPage, type MentionOptions, type MentionPage, type Preferences, type Response } from "released/dist/extension";
import { type Attachment, type Conversation, type Edit, type EditedContent, type Event, type Message, type Outgoing, type ReactionChange } from "released/dist/model";
import { Network } from "released/dist/network";
import { type Bytes } from "released/dist/platform";
import { Session, type SessionOptions } from "released/dist/session";
export interface ClientOptions extends SessionOptions {
    sync?: boolean | SavedList;
    encryption?: DeviceStore;
}
export interface Reservation {
    attachment: Attachment;
    path: string;
    resumable?: boolean;
    content: Blob | Bytes;
}
export class Messaging extends Session {
    #private;
    protected readonly allowsPartialLists?: true;
    protected onListSynced: () => void;
    protected readonly e2ee?: {
        keys: DeviceKeys;
        messages: EncryptedMessages;
        api: Encryption;
        network: Network;
    };
    constructor({ sync, encryption, ...options }: ClientOptions);
    get encryption(): Encryption;
    get network(): Network;
    isEncrypted(conversation: Conversation): Promise<boolean>;
    get conversations(): readonly ConversationSummary[];
    syncConversations(): Promise<void>;
    exportConversations(): SavedList;
    conversationPage({ token, limit }?: {
        token?: string;
        limit?: number;
    }): Promise<ConversationPage>;
    allConversations(): Promise<ConversationSummary[]>;
    historyPage(conversation: Conversation, { before, after, limit }?: {
        before?: number;
        after?: number;
        limit?: number;
    }): Promise<HistoryPage>;
    fetchMessage(conversation: Conversation, mid: number): Promise<HistoryMessage | undefined>;
    pinMessage(conversation: Conversation, mid: number, pinned?: boolean): Promise<void>;
    pins(conversation: Conversation): Promise<HistoryMessage[]>;
    mentions({ conversation, token, limit }?: MentionOptions): Promise<MentionPage>;
    hide(conversation: Conversation, mid?: number): Promise<void>;
    clearHistory(conversation: Conversation, mid?: number): Promise<void>;
    edit(conversation: Conversation, mid: number, content: string | EditedContent): Promise<Edit>;
    react(conversation: Conversation, mid: number, text: string): Promise<ReactionChange>;
    markRead(conversation: Conversation, mid: number): Promise<void>;
    receipts(conversation: Conversation): Promise<Map<string, number>>;
    setPreferences(conversation: Conversation, { pinned, muted, markedUnread }: Preferences): Promise<void>;
    sendTyping(conversation: Conversation): boolean;
    upload(conversation: Conversation, file: Blob | Uint8Array, options?: UploadOptions): Promise<Attachment>;
    protected reserve(conversation: Conversation, file: Blob | Uint8Array, options: UploadOptions): Promise<Reservation>;
    protected transfer(reservation: Reservation, options: UploadOptions & Resumption): Promise<Attachment>;
    uploadUrl(conversation: Conversation, { name, size, mediaType }: {
        name: string;
        size: number;
        mediaType?: string;
    }): Promise<Attachment & {
        url: string;
        expiresAt: number;
        resumable?: boolean;
    }>;
    downloadUrl(conversation: Conversation, mid: number): Promise<Attachment & {
        url: string;
        expiresAt: number;
    }>;
    download(conversation: Conversation, mid: number, options?: DownloadOptions): Promise<Uint8Array<ArrayBuffer>>;
    protected submit(to: Conversation, outgoing: Outgoing): Promise<Message>;
    protected rewound(): void;
    protected complete(event: Event): Promise<Event | undefined>;
    protected request(op: string, fields?: object): Promise<Response>;
}
}
declare module "released/dist/model" {
import type { TimError } from "released/dist/errors";
import type { ConversationSummary } from "released/dist/extension";
import type { WaitingWrites } from "released/dist/network";
import type { PrivateContact, PrivateMessage } from "released/dist/private_model";
import { type Int64, type Payload } from "released/dist/wire";
export type Conversation = {
    account: string;
    room?: string;
} | {
    room: string;
    account?: undefined;
};
export const conversationId: ({ account, room }: Conversation) => string;
export interface Attachment {
    id: string;
    name: string;
    mediaType: string;
    size: number;
    key?: string;
    sha256?: string;
}
export interface Member {
    account: string;
    access: "granted" | "notAdmitted" | "identityChanged" | "noKeys";
    founder: boolean;
}
export interface Protection {
    encrypted?: {
        verified: boolean;
        retired: boolean;
    };
    unreadable?: {
        reason: string;
        explanation: string;
    };
}
export interface Content {
    text?: string;
    data?: Uint8Array;
    udtype?: number;
    extend?: Record<string, string>;
    replyTo?: number;
    attachment?: {
        id: string;
    };
    mentions?: string[] | "everyone";
    addedMentions?: string[] | "everyone";
    forwarded?: boolean;
}
export interface Outgoing {
    odType: number;
    content: Content;
    mid?: number;
    id?: number;
}
export interface Message extends Content, Protection {
    attachment?: Attachment;
    excluded?: Member[];
    conversation: Conversation;
    from: string;
    bot?: boolean;
    id: string;
    mid: number;
    timestamp: number;
    timestampNs: string;
    odType: number;
    incomplete?: boolean;
}
export interface GrowingMessage extends Pick<Message, "conversation" | "from" | "id"> {
    text: string;
    hasGap: boolean;
}
export type EditedContent = Pick<Content, "text" | "data" | "extend" | "addedMentions">;
export type Edit = Pick<Message, "conversation" | "from" | "mid" | "timestamp" | "timestampNs" | keyof EditedContent | keyof Protection>;
export interface Reaction extends Pick<Message, "timestamp" | "timestampNs" | "data" | "extend" | "encrypted"> {
    account: string;
    text: string;
}
export interface ReactionChange extends Reaction {
    conversation: Conversation;
    mid: number;
}
const NOTICES: {
    readonly 4: "friendRequest";
    readonly 5: "friendAdded";
    readonly 6: "friendRemoved";
    readonly 7: "blocked";
    readonly 9: "joinRequest";
    readonly 10: "joined";
    readonly 11: "joinRejected";
    readonly 12: "addedToRoom";
    readonly 13: "removedFromRoom";
};
export interface Notice {
    type: (typeof NOTICES)[keyof typeof NOTICES] | "other";
    account?: string;
    room?: string;
    text?: string;
}
export interface Presence {
    status?: string;
    show?: number;
    subStatus?: number;
    extend?: Record<string, string>;
}
export interface Profile {
    name?: string;
    nickName?: string;
    gender?: number;
    cover?: string;
    area?: string;
    photoTidAlbum?: string[];
    readonly bot?: boolean;
    readonly deleted?: boolean;
    readonly handle?: string;
    readonly deactivated?: boolean;
    extend?: Record<string, string>;
    readonly createtime?: Int64;
}
export interface Room {
    founder?: string;
    managers?: string[];
    topic?: string;
    label?: string;
    cover?: string;
    gtype?: number;
    readonly mentionEveryone?: "members" | "leaders";
    extend?: Record<string, string>;
    readonly createtime?: Int64;
}
export interface Events {
    message: Message;
    transient: Message;
    system: Omit<Message, "conversation" | "from">;
    revoked: {
        conversation: Conversation;
        mid: number;
    };
    burned: {
        conversation: Conversation;
        mid: number;
    };
    edited: Edit;
    reaction: ReactionChange;
    gap: {
        conversation: Conversation;
    };
    read: {
        conversation: Conversation;
        account: string;
        mid: number;
    };
    typing: {
        conversation: Conversation;
        account: string;
    };
    changed: {
        conversation?: Conversation;
    };
    growing: GrowingMessage;
    discarded: Pick<GrowingMessage, "conversation" | "from" | "id">;
    pins: {
        conversation: Conversation;
    };
    profile: {
        account: string;
    };
    rewind: {
        epoch: number;
    };
    conversations: readonly ConversationSummary[];
    waiting: readonly WaitingWrites[];
    privateContacts: readonly PrivateContact[];
    privateMessage: {
        contact: string;
        message: PrivateMessage;
    };
    stream: {
        room: string;
        from: string;
        dtype: number;
        data: Uint8Array;
    };
    notice: Notice;
    presence: Presence & {
        account: string;
        offline: boolean;
    };
    synced: undefined;
    state: {
        state: "connecting" | "online" | "reconnecting" | "closed";
        error?: TimError;
    };
    error: TimError;
}
export type Event = {
    [Name in keyof Events]: [Name, Events[Name]];
}[keyof Events];
export const MsType: {
    readonly System: 1;
    readonly Direct: 2;
    readonly Room: 3;
};
export const OdType: {
    readonly Message: 1;
    readonly Revoke: 2;
    readonly Burn: 3;
    readonly Notice: 4;
    readonly Transient: 5;
    readonly Edit: 20;
    readonly Reaction: 21;
    readonly Gap: 22;
};
export const mentionsAccount: ({ from, mentions, addedMentions }: Pick<Message, "from" | "mentions" | "addedMentions">, account: string) => boolean;
export function toExtend({ extend, mentions, addedMentions, forwarded }: Content): Content["extend"];
export function fromExtend(keys?: Content["extend"]): Pick<Content, "extend" | "mentions" | "addedMentions" | "forwarded">;
export const newMessageId: () => string;
export function checkMessageId(id?: string | number): void;
export const asContent: (content: string | Content) => Content;
export function toWire({ account, room }: Conversation, odType: number, content?: Content): Payload;
export const namesMid: ({ mid, after, extend }: Payload & {
    after?: unknown;
}) => boolean;
export function toMessage(wire: Payload, me: string): Message;
export function toRoom(wire: Room): Room;
export const toProfile: (wire: Profile) => Profile;
export function toEdit(message: Message): Edit;
export function toReactionChange({ conversation, from, mid, timestamp, timestampNs, text, data, extend, encrypted, }: Message): ReactionChange;
export function toEvent(wire: Payload, me: string): Event;
export function toStream({ VNode, fromNode, dtype, body }: Payload): Event;
export function toPresence({ fromTid, offline, status, show, subStatus, extend }: Payload): Event;
export {};
}
declare module "released/dist/names" {
export function nameMatcher(query: string): (name: string) => boolean;
}
declare module "released/dist/network" {
import type { DeviceKeys, Host } from "released/dist/device_keys";
import type { DeviceStore } from "released/dist/device_store";
import type { Conversation } from "released/dist/model";
export interface NetworkCluster {
    id: string;
    clientUrl?: string;
}
export interface NetworkStatus {
    name: string;
    cluster: NetworkCluster;
    address?: string;
    hosts: NetworkCluster[];
    invitation?: string;
    state?: "copying" | "active" | "leaving";
    conversations?: number;
    copied?: number;
    files?: number;
    filesCopied?: number;
    filesObstacle?: string;
    waiting?: string[];
    partners?: NetworkCluster[];
    standby?: NetworkCluster;
    standbyState?: "copying" | "active" | "full" | "ending";
    unreachable?: string[];
}
export interface WaitingWrites {
    conversation?: Conversation;
    firstMid?: number;
}
export interface HostChoice {
    standby?: string;
    replace?: string;
}
export type JoinMode = "new" | "add" | "only";
export const isNetworkId: (id: string) => boolean;
export class Network {
    #private;
    waiting: readonly WaitingWrites[];
    constructor(keys: DeviceKeys, host: Host, store: DeviceStore);
    status(): Promise<NetworkStatus>;
    find(address: string): Promise<NetworkStatus | undefined>;
    join(recoveryKey: string, mode?: JoinMode, invitation?: string, choice?: HostChoice): Promise<NetworkStatus>;
    leave(recoveryKey: string): Promise<NetworkStatus>;
    forgetStandby(): Promise<void>;
    token(): Promise<string>;
}
export function addressOf(recoveryKey: string): Promise<string>;
}
declare module "released/dist/outbox" {
import { TimError } from "released/dist/errors";
import { type Bytes, type Frame, type Payload } from "released/dist/wire";
export const CHANGE_PASSWORD = 21;
export type JobKind = "message" | "query" | "write" | "silentWrite" | "extension";
export interface Request {
    kind: JobKind;
    command: number;
    payload: Payload & {
        rtype?: number;
        [field: string]: unknown;
    };
    hasMid?: boolean;
}
interface Job extends Omit<Request, "payload"> {
    id?: Payload["id"];
    rtype?: number;
    lane: string;
    bytes: Bytes;
    deadline: number;
    notBefore: number;
    sent: boolean;
    isOutdated?: boolean;
    responses: Payload[];
    error?: TimError;
    settle: (result: Payload[] | TimError) => void;
}
export class Outbox {
    #private;
    constructor(capacity: number, timeoutMs: number);
    add({ kind, command, payload, hasMid }: Request, now: number, settle: Job["settle"]): void;
    flush(now: number): Bytes[];
    wakeAt(now: number): number;
    expire(now: number): boolean;
    echo(message: Payload): boolean;
    respond({ command, payload }: Frame, now: number): TimError | undefined;
    rejectOversized(size: number, error: TimError): void;
    disconnected(): void;
    rewound(): void;
    close(error: TimError): void;
}
export {};
}
declare module "released/dist/platform" {
export type Bytes = Uint8Array<ArrayBuffer>;
export type Fetch = (url: string, init: {
    method?: string;
    headers?: Record<string, string>;
    body?: Bytes | Blob;
    signal?: AbortSignal;
    redirect: "error";
}) => Promise<HttpResponse>;
export interface HttpResponse {
    status: number;
    headers: {
        get(name: string): string | null | undefined;
    };
    arrayBuffer(): Promise<ArrayBuffer>;
    body?: ReadableStream<Uint8Array> | null;
}
export function requireFetch(given?: Fetch): Fetch;
export const clock: () => number;
export function toUtf8(text: string): Bytes;
export function fromUtf8(bytes: Uint8Array): string;
export function toBase64(bytes: Uint8Array): string;
export function fromBase64(text: string): Bytes;
export function normalizeUrl(url: string): string;
export function resolveUrl(path: string, base: string): string;
export const abortReason: (signal?: AbortSignal) => unknown;
export function cancellable<Result>(outer: AbortSignal | undefined, stallMs: number, work: (signal: AbortSignal | undefined, progressed: () => void) => Promise<Result>): Promise<Result>;
}
declare module "released/dist/private_contacts" {
import type { DeviceKeys } from "released/dist/device_keys";
import { type SocketClass } from "released/dist/mailbox_connection";
import type { Event } from "released/dist/model";
import type { PrivateContact, PrivateInvitation, PrivateInviter, PrivateMessage } from "released/dist/private_model";
import type { Session } from "released/dist/session";
export class PrivateContacts {
    #private;
    constructor(session: Session, keys: DeviceKeys, WebSocket: SocketClass, notify: (event: Event) => void);
    start(): Promise<this>;
    get list(): readonly PrivateContact[];
    sync(): Promise<void>;
    invite(name?: string): Promise<PrivateInvitation>;
    inspect(invitation: string): Promise<PrivateInviter>;
    accept(invitation: string, name?: string): Promise<string>;
    send(contact: string, text: string, replyTo?: string): Promise<PrivateMessage>;
    edit(contact: string, id: string, text: string): Promise<PrivateMessage>;
    revoke(contact: string, id: string): Promise<PrivateMessage>;
    react(contact: string, id: string, text: string): Promise<PrivateMessage>;
    history(contact: string, { before, limit }?: {
        before?: string;
        limit?: number;
    }): Promise<PrivateMessage[]>;
    markRead(contact: string): Promise<void>;
    rename(contact: string, name: string): Promise<void>;
    moveHere(contact: string): Promise<void>;
    block(contact: string): Promise<void>;
}
}
declare module "released/dist/private_model" {
export interface PrivateContact {
    id: string;
    name: string;
    state: "invited" | "expired" | "accepting" | "active" | "unreachable" | "ended";
    account?: string;
    fingerprint?: string;
    url?: string;
    mailboxes: string[];
    unread: number;
    pending: number;
    incomplete: boolean;
    last?: PrivateMessage;
}
export interface PrivateMessage {
    id: string;
    own: boolean;
    sentMs: number;
    order: number;
    text: string;
    replyTo?: string;
    edited: boolean;
    revoked: boolean;
    pending: boolean;
    retired: boolean;
    ownReaction?: string;
    contactReaction?: string;
}
export interface PrivateInvitation {
    contact: string;
    text: string;
    expiresMs: number;
}
export interface PrivateInviter {
    account: string;
    fingerprint: string;
    url: string;
    expiresMs: number;
}
}
declare module "released/dist/recovery" {
import { type HttpOptions } from "released/dist/http";
import { type NetworkCluster } from "released/dist/network";
export interface KeyLoginOptions extends HttpOptions {
    device: {
        id: string;
        resource?: string;
        termtyp?: number;
    };
    url?: string | string[];
}
export interface KeyLogin {
    url: string;
    address: string;
    credentials: {
        credential: string;
    };
}
export function keyWithHosts(recoveryKey: string, hosts: NetworkCluster[]): string;
export const hostsOfKey: (savedKey: string) => string[];
export function logInWithKey(savedKey: string, options: KeyLoginOptions): Promise<KeyLogin>;
}
declare module "released/dist/search" {
import type { HistoryMessage, HistoryPage } from "released/dist/extension";
import type { Conversation } from "released/dist/model";
import type { SearchCursor } from "released/dist/search_cursor";
export interface SearchOptions {
    conversation?: Conversation;
    cursor?: SearchCursor;
    limit?: number;
}
export interface SearchPage {
    messages: HistoryMessage[];
    cursor?: SearchCursor;
}
interface Host {
    server(token: string | undefined): Promise<HistoryPage & {
        token?: string;
    }>;
    history(conversation: Conversation, before: number | undefined): Promise<HistoryPage>;
}
type Searched = {
    text?: string;
    attachment?: {
        name: string;
    };
};
export const wordsOf: (query: string) => string[];
export const foldedText: ({ text, attachment }: Searched) => string;
export function matcher(query: string): (message: Searched) => boolean;
export function searchPage(host: Host, text: string, cursor: SearchCursor, limit: number): Promise<SearchPage>;
export {};
}
declare module "released/dist/search_cursor" {
import type { HistoryMessage } from "released/dist/extension";
import type { Conversation } from "released/dist/model";
export interface Source {
    conversation?: Conversation;
    position?: string | number;
    newest: number;
    matches: HistoryMessage[];
    isExhausted?: boolean;
}
export interface SearchCursor {
    readonly sources: readonly Source[];
}
export function checkSearch(text: string, limit: number): void;
export const startSearch: (sources: {
    conversation?: Conversation;
    timestamp?: number;
}[]) => SearchCursor;
}
declare module "released/dist/session" {
import { type ConnectionOptions, type State } from "released/dist/connection";
import { type Event, type Events } from "released/dist/model";
import { type Request } from "released/dist/outbox";
import type { Call, StandbySession } from "released/dist/standby";
import { type Payload } from "released/dist/wire";
export interface SessionOptions extends ConnectionOptions {
    timeoutMs?: number;
    outboxSize?: number;
}
type Handler<Name extends keyof Events> = (event: Events[Name]) => unknown;
export abstract class Session {
    #private;
    protected readonly timeoutMs: number;
    protected readonly outboxSize: number;
    protected readonly writers: Map<string, (account: string) => void>;
    constructor(options: SessionOptions, savedEpoch?: number);
    get account(): string;
    get url(): string;
    get server(): string | undefined;
    get rewindEpoch(): number;
    get state(): State | undefined;
    on<Name extends keyof Events>(name: Name, handler: Handler<Name>): () => void;
    connect(): Promise<void>;
    close(): void;
    disconnect(): void;
    reconnectNow(): void;
    protected start(account: string): void;
    protected probe(limitMs: number): void;
    protected drained(): Promise<void>;
    protected abstract complete(event: Event): Promise<Event | undefined>;
    protected abstract rewound(): void;
    protected watchMids(): () => boolean;
    protected repairAfterRewinds(repair: () => Promise<void>): void;
    protected followStandby(follow: (session: StandbySession) => Promise<Call>): void;
    protected updatePassword(password: string): void;
    protected updateCredential(credential: string): void;
    protected call(request: Request): Promise<Payload[]>;
    protected post(command: number, payload?: object): boolean;
    protected notify([name, value]: Event): void;
}
export {};
}
declare module "released/dist/sign_on" {
import { TimError } from "released/dist/errors";
import { type HttpOptions } from "released/dist/http";
export interface SignOnProvider {
    id: string;
    label: string;
    redirectUrl: string;
    returnsAfterDeletion: boolean;
}
export interface SignOnRequest {
    provider?: string;
    tenant?: string;
    redirectUrl?: string;
    prompt?: "login" | "none";
    link?: {
        name: string;
        password: string;
    } | {
        credential: string;
    };
}
export interface SignedOn {
    account: string;
    provider: string;
    credentials: {
        credential: string;
    } | {
        token: string;
    };
    expiresAt: number;
    logoutHint?: string;
    displayName?: string;
    created: boolean;
}
export type SignOnLogout = Pick<SignedOn, "credentials" | "logoutHint"> & Pick<SignOnRequest, "redirectUrl">;
export class SignOnError extends TimError {
    readonly setting?: string;
    readonly until?: number;
    readonly user?: string;
    constructor(status: number, body: {
        error: string;
        message: string;
        setting?: string;
        until?: number;
        user?: string;
    });
}
export function signOnProviders(url: string, tenant?: string, options?: HttpOptions): Promise<SignOnProvider[]>;
export function beginSignOn(url: string, request?: SignOnRequest, options?: HttpOptions): Promise<{
    url: string;
    flow: string;
}>;
export function finishSignOn(url: string, request: {
    flow: string;
    response: string;
    device: string;
}, options?: HttpOptions): Promise<SignedOn>;
export function endSignOn(url: string, login: SignOnLogout, options?: HttpOptions): Promise<string | undefined>;
}
declare module "released/dist/standby" {
import type { Connection, ConnectionOptions } from "released/dist/connection";
import type { DeviceKeys, Host } from "released/dist/device_keys";
import type { DeviceStore } from "released/dist/device_store";
import type { Event } from "released/dist/model";
import type { Network } from "released/dist/network";
import type { Request } from "released/dist/outbox";
import type { Session } from "released/dist/session";
import { type Payload } from "released/dist/wire";
export type Call = (request: Request) => Promise<Payload[]>;
export interface StandbySession {
    connection: Connection;
    call: Call;
    epoch(): number;
    notify(event: Event): void;
}
export interface StandbyHost extends StandbySession, Host {
    client: Pick<Session, "on">;
    options: ConnectionOptions;
    keys: Pick<DeviceKeys, "run">;
    network: Pick<Network, "waiting">;
    store: DeviceStore;
    timeoutMs: number;
    outboxSize: number;
}
export function follow(host: StandbyHost): Call;
}
declare module "released/dist/timeline_state" {
import type { TimError } from "released/dist/errors";
import type { HistoryMessage } from "released/dist/extension";
import { type Attachment, type Content, type Edit, type Message, type Reaction } from "released/dist/model";
export interface Upload {
    name: string;
    percent: number;
    size?: number;
    attachment?: Attachment;
}
export interface Failure {
    failureCode: string;
    cause?: Pick<TimError, "kind" | "code" | "status" | "reason" | "account">;
}
export type StoredMessage = Omit<Message, "conversation"> & Partial<Omit<HistoryMessage, keyof Message>>;
type Stamp = Pick<Message, "timestamp"> & {
    timestampNs?: string;
};
export interface Item extends Partial<Omit<StoredMessage, "reactions">> {
    key: string;
    state: "sending" | "sent" | "failed" | "erased" | "growing" | "joined" | "left";
    mid: number;
    position: number;
    version: number;
    from: string;
    timestamp: number;
    reactions: Map<string, Pick<Reaction, "text"> & Stamp>;
    note?: string;
    failure?: Failure;
    upload?: Upload;
}
export interface Page {
    messages: StoredMessage[];
    more: boolean;
    before?: number;
    after?: number;
}
export type Range = [low: number, high: number];
export const isUnsent: ({ state }: Item) => boolean;
export const isPending: (item: Item) => boolean;
export class TimelineState<Extra extends object = object> {
    #private;
    items: (Item & Partial<Extra>)[];
    gaps: Range[];
    floor: number;
    newest: number;
    rewinds: number;
    get loading(): boolean;
    find(mid: number): (Item & Partial<Extra>) | undefined;
    add(message: StoredMessage, unsent?: Item): void;
    restore(messages: StoredMessage[]): void;
    placeFailed(): void;
    edit(edit: Omit<Edit, "conversation" | "timestampNs"> & Stamp): void;
    react(change: Pick<Reaction, "account" | "text"> & Stamp & {
        mid: number;
    }): void;
    erase(mid: number): void;
    load(request: Promise<Page>, place?: (page: Page) => void): Promise<void>;
    beginPage(): void;
    endPage(page: Page, place?: (page: Page) => void): void;
    stale(after?: number): void;
    clearUpTo(mid: number): void;
    unload(mid: number): void;
    reset(): void;
    rewound(): void;
    queue(content: Omit<Content, "attachment"> & Pick<Item, "id" | "from" | "upload" | "attachment"> & Partial<Extra>): Item & Partial<Extra>;
    fail(item: Item, note: string, failure?: Failure): void;
    discard(item: Item): void;
    grow(from: string, id: string, text: string): void;
    stopGrowing(from: string, id: string): void;
    protected covers(mid: number): boolean;
    protected copiesOf(mid: number): (Item | null | undefined)[];
    protected change(mid: number, apply: (item: Item) => unknown): void;
    protected insert(fields: Partial<Item> & Pick<Item, "state" | "position" | "from" | "timestamp">): Item & Partial<Extra>;
    protected fill(item: Partial<Item>, { reactions, ...message }: StoredMessage): Item & Partial<Extra>;
    protected dropFrom(lost: number): void;
}
export {};
}
declare module "released/dist/wire" {
import { type Bytes } from "released/dist/platform";
export { type Bytes, fromBase64, toBase64 } from "released/dist/platform";
export const Command: {
    readonly Ack: 12;
    readonly Ping: 13;
    readonly Register: 14;
    readonly Token: 15;
    readonly Login: 16;
    readonly Offline: 17;
    readonly OfflineEnd: 18;
    readonly Broadcast: 19;
    readonly Logout: 20;
    readonly History: 21;
    readonly VirtualRoom: 22;
    readonly Business: 41;
    readonly Nodes: 42;
    readonly Message: 90;
    readonly Presence: 91;
    readonly Revoke: 92;
    readonly Burn: 93;
    readonly Stream: 94;
    readonly Extension: 98;
};
export type Int64 = number | string;
export interface Payload {
    ok?: boolean;
    timType?: number;
    error?: {
        code?: number;
        info?: string;
    };
    t?: Int64;
    t2?: Int64;
    n?: string;
    msType?: number;
    odType?: number;
    bnType?: number;
    id?: Int64;
    mid?: number;
    timestamp?: Int64;
    fromTid?: {
        node: string;
    };
    toTid?: {
        node: string;
    };
    roomTid?: {
        node: string;
    };
    dataString?: string;
    dataBinary?: string;
    udtype?: number;
    udshow?: number;
    extra?: Record<string, string>;
    extend?: Record<string, string>;
    isOffline?: boolean;
    messageList?: Payload[];
    ntype?: number;
    nodelist?: string[];
    usermap?: Record<string, object>;
    roommap?: Record<string, object>;
    offline?: boolean;
    subStatus?: number;
    show?: number;
    status?: string;
    VNode?: string;
    fromNode?: string;
    dtype?: number;
    body?: string;
}
export interface Frame {
    command: number;
    syncId?: Bytes;
    payload: Payload;
}
export function encode(command: number, payload?: object): Bytes;
export const confirmation: (syncId: Bytes) => Bytes;
export function decode(bytes: Bytes): Frame;
export function toMillis(nanoseconds: Int64): number;
}
declare module "released/dist/worker" {
import { type PeekOptions } from "released/dist/app/peek";
import type { ConversationSummary } from "released/dist/extension";
export { encryptedStorage } from "released/dist/app/encrypted_storage";
export { indexedDbStorage } from "released/dist/app/storage";
export { indexedDbStore } from "released/dist/device_store";
export interface WorkerPeekOptions extends PeekOptions {
    wasmUrl: string;
}
export function peek(options: WorkerPeekOptions, timeoutMs: number): Promise<ConversationSummary[]>;
}
declare module "exports" {
import type { None, TypeBreaks, ValueBreaks } from "rules";
import type * as Released from "released/dist/index";
import type * as Current from "@timcluster/client";
type Values = None<ValueBreaks<typeof Released, typeof Current, "sdk">>;
type DownloadOptions = None<TypeBreaks<Released.DownloadOptions, Current.DownloadOptions, "DownloadOptions">>;
type UploadOptions = None<TypeBreaks<Released.UploadOptions, Current.UploadOptions, "UploadOptions">>;
type CallRecord = None<TypeBreaks<Released.CallRecord, Current.CallRecord, "CallRecord">>;
type Credentials = None<TypeBreaks<Released.Credentials, Current.Credentials, "Credentials">>;
type DeviceCredentials = None<TypeBreaks<Released.DeviceCredentials, Current.DeviceCredentials, "DeviceCredentials">>;
type Socket = None<TypeBreaks<Released.Socket, Current.Socket, "Socket">>;
type State = None<TypeBreaks<Released.State, Current.State, "State">>;
type SavedList = None<TypeBreaks<Released.SavedList, Current.SavedList, "SavedList">>;
type DeviceStore = None<TypeBreaks<Released.DeviceStore, Current.DeviceStore, "DeviceStore">>;
type Encryption = None<TypeBreaks<Released.Encryption, Current.Encryption, "Encryption">>;
type EncryptionStatus = None<TypeBreaks<Released.EncryptionStatus, Current.EncryptionStatus, "EncryptionStatus">>;
type Identity = None<TypeBreaks<Released.Identity, Current.Identity, "Identity">>;
type KeyDevice = None<TypeBreaks<Released.KeyDevice, Current.KeyDevice, "KeyDevice">>;
type ErrorKind = None<TypeBreaks<Released.ErrorKind, Current.ErrorKind, "ErrorKind">>;
type Contact = None<TypeBreaks<Released.Contact, Current.Contact, "Contact">>;
type ConversationPage = None<TypeBreaks<Released.ConversationPage, Current.ConversationPage, "ConversationPage">>;
type ConversationSummary = None<TypeBreaks<Released.ConversationSummary, Current.ConversationSummary, "ConversationSummary">>;
type Device = None<TypeBreaks<Released.Device, Current.Device, "Device">>;
type DirectoryOptions = None<TypeBreaks<Released.DirectoryOptions, Current.DirectoryOptions, "DirectoryOptions">>;
type DirectorySettings = None<TypeBreaks<Released.DirectorySettings, Current.DirectorySettings, "DirectorySettings">>;
type HistoryMessage = None<TypeBreaks<Released.HistoryMessage, Current.HistoryMessage, "HistoryMessage">>;
type HistoryPage = None<TypeBreaks<Released.HistoryPage, Current.HistoryPage, "HistoryPage">>;
type IceServers = None<TypeBreaks<Released.IceServers, Current.IceServers, "IceServers">>;
type Limits = None<TypeBreaks<Released.Limits, Current.Limits, "Limits">>;
type MentionOptions = None<TypeBreaks<Released.MentionOptions, Current.MentionOptions, "MentionOptions">>;
type MentionPage = None<TypeBreaks<Released.MentionPage, Current.MentionPage, "MentionPage">>;
type OpenRoom = None<TypeBreaks<Released.OpenRoom, Current.OpenRoom, "OpenRoom">>;
type OpenRoomPage = None<TypeBreaks<Released.OpenRoomPage, Current.OpenRoomPage, "OpenRoomPage">>;
type PeoplePage = None<TypeBreaks<Released.PeoplePage, Current.PeoplePage, "PeoplePage">>;
type Person = None<TypeBreaks<Released.Person, Current.Person, "Person">>;
type Preferences = None<TypeBreaks<Released.Preferences, Current.Preferences, "Preferences">>;
type PushInfo = None<TypeBreaks<Released.PushInfo, Current.PushInfo, "PushInfo">>;
type RoomInvitation = None<TypeBreaks<Released.RoomInvitation, Current.RoomInvitation, "RoomInvitation">>;
type UnseenMention = None<TypeBreaks<Released.UnseenMention, Current.UnseenMention, "UnseenMention">>;
type ForwardOptions = None<TypeBreaks<Released.ForwardOptions, Current.ForwardOptions, "ForwardOptions">>;
type Account = None<TypeBreaks<Released.Account, Current.Account, "Account">>;
type HttpOptions = None<TypeBreaks<Released.HttpOptions, Current.HttpOptions, "HttpOptions">>;
type Report = None<TypeBreaks<Released.Report, Current.Report, "Report">>;
type ReportReason = None<TypeBreaks<Released.ReportReason, Current.ReportReason, "ReportReason">>;
type MessageWriter = None<TypeBreaks<Released.MessageWriter, Current.MessageWriter, "MessageWriter">>;
type StreamOptions = None<TypeBreaks<Released.StreamOptions, Current.StreamOptions, "StreamOptions">>;
type ClientOptions = None<TypeBreaks<Released.ClientOptions, Current.ClientOptions, "ClientOptions">>;
type Attachment = None<TypeBreaks<Released.Attachment, Current.Attachment, "Attachment">>;
type Content = None<TypeBreaks<Released.Content, Current.Content, "Content">>;
type Conversation = None<TypeBreaks<Released.Conversation, Current.Conversation, "Conversation">>;
type Edit = None<TypeBreaks<Released.Edit, Current.Edit, "Edit">>;
type EditedContent = None<TypeBreaks<Released.EditedContent, Current.EditedContent, "EditedContent">>;
type Events = None<TypeBreaks<Released.Events, Current.Events, "Events">>;
type GrowingMessage = None<TypeBreaks<Released.GrowingMessage, Current.GrowingMessage, "GrowingMessage">>;
type Member = None<TypeBreaks<Released.Member, Current.Member, "Member">>;
type Message = None<TypeBreaks<Released.Message, Current.Message, "Message">>;
type Notice = None<TypeBreaks<Released.Notice, Current.Notice, "Notice">>;
type Presence = None<TypeBreaks<Released.Presence, Current.Presence, "Presence">>;
type Profile = None<TypeBreaks<Released.Profile, Current.Profile, "Profile">>;
type Protection = None<TypeBreaks<Released.Protection, Current.Protection, "Protection">>;
type Reaction = None<TypeBreaks<Released.Reaction, Current.Reaction, "Reaction">>;
type ReactionChange = None<TypeBreaks<Released.ReactionChange, Current.ReactionChange, "ReactionChange">>;
type Room = None<TypeBreaks<Released.Room, Current.Room, "Room">>;
type HostChoice = None<TypeBreaks<Released.HostChoice, Current.HostChoice, "HostChoice">>;
type JoinMode = None<TypeBreaks<Released.JoinMode, Current.JoinMode, "JoinMode">>;
type Network = None<TypeBreaks<Released.Network, Current.Network, "Network">>;
type NetworkCluster = None<TypeBreaks<Released.NetworkCluster, Current.NetworkCluster, "NetworkCluster">>;
type NetworkStatus = None<TypeBreaks<Released.NetworkStatus, Current.NetworkStatus, "NetworkStatus">>;
type WaitingWrites = None<TypeBreaks<Released.WaitingWrites, Current.WaitingWrites, "WaitingWrites">>;
type Fetch = None<TypeBreaks<Released.Fetch, Current.Fetch, "Fetch">>;
type HttpResponse = None<TypeBreaks<Released.HttpResponse, Current.HttpResponse, "HttpResponse">>;
type PrivateContacts = None<TypeBreaks<Released.PrivateContacts, Current.PrivateContacts, "PrivateContacts">>;
type PrivateContact = None<TypeBreaks<Released.PrivateContact, Current.PrivateContact, "PrivateContact">>;
type PrivateInvitation = None<TypeBreaks<Released.PrivateInvitation, Current.PrivateInvitation, "PrivateInvitation">>;
type PrivateInviter = None<TypeBreaks<Released.PrivateInviter, Current.PrivateInviter, "PrivateInviter">>;
type PrivateMessage = None<TypeBreaks<Released.PrivateMessage, Current.PrivateMessage, "PrivateMessage">>;
type KeyLogin = None<TypeBreaks<Released.KeyLogin, Current.KeyLogin, "KeyLogin">>;
type KeyLoginOptions = None<TypeBreaks<Released.KeyLoginOptions, Current.KeyLoginOptions, "KeyLoginOptions">>;
type SearchOptions = None<TypeBreaks<Released.SearchOptions, Current.SearchOptions, "SearchOptions">>;
type SearchPage = None<TypeBreaks<Released.SearchPage, Current.SearchPage, "SearchPage">>;
type SearchCursor = None<TypeBreaks<Released.SearchCursor, Current.SearchCursor, "SearchCursor">>;
type SignedOn = None<TypeBreaks<Released.SignedOn, Current.SignedOn, "SignedOn">>;
type SignOnLogout = None<TypeBreaks<Released.SignOnLogout, Current.SignOnLogout, "SignOnLogout">>;
type SignOnProvider = None<TypeBreaks<Released.SignOnProvider, Current.SignOnProvider, "SignOnProvider">>;
type SignOnRequest = None<TypeBreaks<Released.SignOnRequest, Current.SignOnRequest, "SignOnRequest">>;
}
declare module "exports/calls" {
import type { None, TypeBreaks, ValueBreaks } from "rules";
import type * as Released from "released/dist/calls";
import type * as Current from "@timcluster/client/calls";
type Values = None<ValueBreaks<typeof Released, typeof Current, "sdk/calls">>;
type CallRecord = None<TypeBreaks<Released.CallRecord, Current.CallRecord, "CallRecord">>;
type Outcome = None<TypeBreaks<Released.Outcome, Current.Outcome, "Outcome">>;
type CallDevices = None<TypeBreaks<Released.CallDevices, Current.CallDevices, "CallDevices">>;
type CallStore = None<TypeBreaks<Released.CallStore, Current.CallStore, "CallStore">>;
type EndReason = None<TypeBreaks<Released.EndReason, Current.EndReason, "EndReason">>;
type Phase = None<TypeBreaks<Released.Phase, Current.Phase, "Phase">>;
type Sending = None<TypeBreaks<Released.Sending, Current.Sending, "Sending">>;
type CallOptions = None<TypeBreaks<Released.CallOptions, Current.CallOptions, "CallOptions">>;
type Call = None<TypeBreaks<Released.Call, Current.Call, "Call">>;
type CallEvents = None<TypeBreaks<Released.CallEvents, Current.CallEvents, "CallEvents">>;
}
declare module "exports/app" {
import type { None, TypeBreaks, ValueBreaks } from "rules";
import type * as Released from "released/dist/app/index";
import type * as Current from "@timcluster/client/app";
type Values = None<ValueBreaks<typeof Released, typeof Current, "sdk/app">>;
type Change = None<TypeBreaks<Released.Change, Current.Change, "Change">>;
type UnsentMessage = None<TypeBreaks<Released.UnsentMessage, Current.UnsentMessage, "UnsentMessage">>;
type Stored = None<TypeBreaks<Released.Stored<"argument">, Current.Stored<"argument">, "Stored">>;
type StoredValue = None<TypeBreaks<Released.StoredValue<"argument">, Current.StoredValue<"argument">, "StoredValue">>;
type Draft = None<TypeBreaks<Released.Draft, Current.Draft, "Draft">>;
type DraftTargets = None<TypeBreaks<Released.DraftTargets, Current.DraftTargets, "DraftTargets">>;
type AppEvent = None<TypeBreaks<Released.AppEvent, Current.AppEvent, "AppEvent">>;
type TimelineItem = None<TypeBreaks<Released.TimelineItem, Current.TimelineItem, "TimelineItem">>;
type ConversationEntry = None<TypeBreaks<Released.ConversationEntry, Current.ConversationEntry, "ConversationEntry">>;
type LocalSearchOptions = None<TypeBreaks<Released.LocalSearchOptions, Current.LocalSearchOptions, "LocalSearchOptions">>;
type Media = None<TypeBreaks<Released.Media, Current.Media, "Media">>;
type Logout = None<TypeBreaks<Released.Logout, Current.Logout, "Logout">>;
type LogoutOptions = None<TypeBreaks<Released.LogoutOptions, Current.LogoutOptions, "LogoutOptions">>;
type Status = None<TypeBreaks<Released.Status, Current.Status, "Status">>;
type Observable = None<TypeBreaks<Released.Observable<"argument">, Current.Observable<"argument">, "Observable">>;
type LogLevel = None<TypeBreaks<Released.LogLevel, Current.LogLevel, "LogLevel">>;
type MessengerOptions = None<TypeBreaks<Released.MessengerOptions, Current.MessengerOptions, "MessengerOptions">>;
type OutgoingContent = None<TypeBreaks<Released.OutgoingContent, Current.OutgoingContent, "OutgoingContent">>;
type SendOptions = None<TypeBreaks<Released.SendOptions, Current.SendOptions, "SendOptions">>;
type PeekOptions = None<TypeBreaks<Released.PeekOptions, Current.PeekOptions, "PeekOptions">>;
type SqliteDatabase = None<TypeBreaks<Released.SqliteDatabase, Current.SqliteDatabase, "SqliteDatabase">>;
type AppStorage = None<TypeBreaks<Released.AppStorage, Current.AppStorage, "AppStorage">>;
type StorageChange = None<TypeBreaks<Released.StorageChange, Current.StorageChange, "StorageChange">>;
type StorageFailure = None<TypeBreaks<Released.StorageFailure, Current.StorageFailure, "StorageFailure">>;
type Timeline = None<TypeBreaks<Released.Timeline, Current.Timeline, "Timeline">>;
type TimelineSnapshot = None<TypeBreaks<Released.TimelineSnapshot, Current.TimelineSnapshot, "TimelineSnapshot">>;
}
declare module "exports/worker" {
import type { None, TypeBreaks, ValueBreaks } from "rules";
import type * as Released from "released/dist/worker";
import type * as Current from "@timcluster/client/worker";
type Values = None<ValueBreaks<typeof Released, typeof Current, "sdk/worker">>;
type WorkerPeekOptions = None<TypeBreaks<Released.WorkerPeekOptions, Current.WorkerPeekOptions, "WorkerPeekOptions">>;
}
