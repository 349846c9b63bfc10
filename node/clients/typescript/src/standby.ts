// Lets the device of an address fail over to its standby, and repairs what the failed host has lost.
// Only a client that is logged in as an address loads this module.

import { backoffMs } from "./backoff.ts";
import type { Connection } from "./connection.ts";
import type { DeviceKeys, Host } from "./device_keys.ts";
import type { DeviceStore } from "./device_store.ts";
import type { EncryptedMessages } from "./encrypted_messages.ts";
import { TimError } from "./errors.ts";
import { type Conversation, conversationId, OdType } from "./model.ts";
import type { NetworkStatus } from "./network.ts";
import type { Request } from "./outbox.ts";
import { clock, fromUtf8 } from "./platform.ts";
import type { Session } from "./session.ts";
import { Command, type Payload } from "./wire.ts";

const WATCH_INTERVAL_MS = 2000;
/** A host that does not respond to a ping within this time counts as failed. */
const SILENCE_MS = 5000;
/** How long the first login after an outage may take before the standby is tried. */
const HEAD_START_MS = 2000;
/** Another device may add or change the standby at any time. */
const REFRESH_MS = 300_000;
const BACKOFF_MS = { first: 250, max: REFRESH_MS } as const;
/** The journal keeps the latest writes within these limits. */
const JOURNAL_MAX = 200;
const JOURNAL_CHARS_MAX = 1 << 20;

type Login = NonNullable<Connection["standby"]>;

export interface StandbySession {
  connection: Connection;
  call(request: Request): Promise<Payload[]>;
  /** Announces a rewind. */
  lost(): void;
}

interface StandbyHost extends StandbySession, Host {
  client: Pick<Session, "on">;
  keys: Pick<DeviceKeys, "run">;
  messages: Pick<EncryptedMessages, "inLane">;
  store: Pick<DeviceStore, "load">;
}

/** A write that the first host has confirmed, but may not have passed on. Grants have no `mid`. */
interface Write {
  conversation: Conversation;
  payload: Request["payload"];
  mid?: number;
  chars: number;
}

/** Returns the observer of the session's calls. */
export function follow(host: StandbyHost): (request: Request, result: Payload[]) => void {
  const standby = new Standby(host);
  return (request, result) => standby.record(request, result);
}

class Standby {
  #host: StandbyHost;
  #journal: Write[] = [];
  /** The URL of the first host, as of its latest attempt. */
  #firstUrl: string;
  /** When the present outage began, until the standby has been tried. */
  #downSince?: number;
  #wasOnline = false;
  #wasAtStandby = false;
  #loaded: Promise<void>;
  #watchdog?: ReturnType<typeof setInterval>;
  #timer?: ReturnType<typeof setTimeout>;

  constructor(host: StandbyHost) {
    this.#host = host;
    this.#firstUrl = host.connection.url;
    this.#downSince = clock();
    this.#loaded = this.#load().catch(() => {});
    host.client.on("state", () => this.#stateChanged());
    // Without a conversation, it may announce another standby.
    host.client.on("changed", ({ conversation }) => {
      if (!conversation && !host.connection.atStandby) this.#prepare().catch(() => {});
    });
    this.#stateChanged();
  }

  record({ command, payload }: Request, [result]: Payload[]): void {
    const { connection } = this.#host;
    const isSetting = payload.op === "preferences" || (command === Command.Nodes && payload.usermap);
    if (isSetting && !connection.atStandby) this.#prepare().catch(() => {});
    if (!connection.standby || connection.atStandby) return;
    if (command === Command.Revoke) this.#journal = this.#journal.filter(({ mid }) => !mid || mid !== payload.mid);
    // A target's `mid` and an upload mean nothing to a host that lacks them.
    const isMessage = command === Command.Message && payload.odType === OdType.Message;
    if (isMessage ? payload.extend?.["tim.attachment"] : payload.op !== "putGrants") return;
    const room = (isMessage ? payload.roomTid?.node : payload.room) as string | undefined;
    const account = (isMessage ? payload.toTid?.node : payload.peer) as string;
    const conversation = room ? { room } : { account };
    const chars = JSON.stringify(payload).length;
    this.#journal.push({ conversation, payload, mid: isMessage ? result?.mid : undefined, chars });
    let total = this.#journal.reduce((sum, write) => sum + write.chars, 0);
    while (this.#journal.length > JOURNAL_MAX || total > JOURNAL_CHARS_MAX) total -= this.#journal.shift()?.chars ?? 0;
  }

  async #load(): Promise<void> {
    const state = await this.#host.store.load(this.#host.account());
    this.#set(state && JSON.parse(fromUtf8(state)).standby);
  }

  /** A client that uses TLS gains no plain URL. */
  #set(login?: Login): void {
    const { connection } = this.#host;
    const usable = this.#firstUrl.startsWith("wss:") ? /^wss:[^#]*$/ : /^wss?:[^#]*$/;
    connection.standby = login && usable.test(login.url) ? login : undefined;
    clearInterval(this.#watchdog);
    if (connection.standby && connection.state !== "closed") {
      this.#watchdog = setInterval(() => this.#watch(), WATCH_INTERVAL_MS);
    }
  }

  #watch(): void {
    const { connection } = this.#host;
    if (connection.state === "online") connection.probe(SILENCE_MS);
    else if (this.#downSince !== undefined && clock() - this.#downSince >= HEAD_START_MS && connection.isOpening) {
      connection.reconnect(new TimError("timeout", `login at ${connection.url} timed out`));
    }
  }

  #stateChanged(): void {
    const { state, atStandby, url } = this.#host.connection;
    clearTimeout(this.#timer);
    if (!atStandby) this.#firstUrl = url;
    if (state === "closed") clearInterval(this.#watchdog);
    if (state !== "online") {
      if (atStandby) this.#downSince = undefined;
      else if (this.#wasOnline) this.#downSince = clock();
      this.#wasOnline = false;
      return;
    }
    // A host that fails may not have replicated the latest grants.
    if (this.#wasAtStandby !== Boolean(atStandby)) this.#host.keys.run("invalidateAll").catch(() => {});
    [this.#wasOnline, this.#wasAtStandby] = [true, Boolean(atStandby)];
    void this.#repeat(atStandby ? () => this.#restore() : () => this.#prepare());
  }

  /** Runs `step` now and periodically, until the connection ends. */
  async #repeat(step: () => Promise<void>, failures = 0): Promise<void> {
    const { connection } = this.#host;
    const { generation } = connection;
    const hasFailed = await step().then(
      () => false,
      (error) => !isRefusal(error),
    );
    if (generation !== connection.generation) return;
    const delay = hasFailed ? backoffMs(BACKOFF_MS, failures) : REFRESH_MS;
    this.#timer = setTimeout(() => this.#repeat(step, hasFailed ? failures + 1 : 0), delay);
  }

  async #prepare(): Promise<void> {
    const { connection, keys } = this.#host;
    await this.#loaded;
    const { token, network, settings } = await this.#host.request("standbyCredential");
    // The request is repeated after a reconnect, but only the first host may name the standby.
    if (connection.atStandby) return;
    const url = (network as NetworkStatus | undefined)?.standby?.clientUrl;
    const login = url && token ? { url, credential: token } : undefined;
    const hadStandby = connection.standby;
    this.#set(login);
    if (login || hadStandby) await keys.run("keepStandbyLogin", { login });
    // A forced move restores them. A device without keys has nothing to move.
    if (settings && (await this.#host.store.load(this.#host.account())))
      await keys.run("keepSettings", { text: settings });
  }

  /** Repeats the messages that the standby lacks. They have the same bytes, so they are shown once if the host returns. */
  async #restore(): Promise<void> {
    const lanes = new Set(this.#journal.map(({ conversation }) => conversationId(conversation)));
    const losses = await Promise.all(
      [...lanes].map((lane) => {
        const isOwn = ({ conversation }: Write) => conversationId(conversation) === lane;
        return this.#host.messages.inLane(lane, () => this.#restoreAll(this.#journal.filter(isOwn)));
      }),
    );
    this.#journal = [];
    // The restored messages have new `mid`s.
    if (losses.includes(true)) this.#host.lost();
  }

  /** Returns whether the standby has lacked one of the conversation's messages. */
  async #restoreAll(writes: Write[]): Promise<boolean> {
    const { request, call } = this.#host;
    let [grants, hasLost] = [[] as Write[], false];
    const repeatGrants = async () => {
      for (const { payload } of grants) {
        const { id: _, op, ...fields } = payload;
        await unlessRefused(request(op as string, fields));
      }
    };
    for (const write of writes) {
      const { conversation, payload, mid } = write;
      if (mid === undefined) {
        grants.push(write);
        continue;
      }
      const target = { peer: conversation.account, room: conversation.room };
      const page = await unlessRefused(request("history", { ...target, mid: mid + 1, limit: 1 }));
      // A host that has a message also has the grants before it.
      if (page?.messages?.[0]?.message.mid !== mid) {
        await repeatGrants();
        const [echo] = (await unlessRefused(call({ kind: "message", command: Command.Message, payload }))) ?? [];
        hasLost ||= echo !== undefined && echo.mid !== mid;
      }
      grants = [];
    }
    // These belong to a message that was in flight.
    await repeatGrants();
    return hasLost;
  }
}

const isRefusal = (error: unknown) => error instanceof TimError && error.kind === "rejected" && !error.temporary;

/** A refusal means that the conversation or its keys have changed. The first host still has the write. */
function unlessRefused<Result>(work: Promise<Result>): Promise<Result | undefined> {
  return work.catch((error) => (isRefusal(error) ? undefined : Promise.reject(error)));
}
