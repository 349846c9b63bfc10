// Keeps an address's writes until its other host has them, and hands them over after a change of host.
// docs/protocols/network.md#the-outbox specifies it.

import { backoffMs } from "./backoff.ts";
import { TimError } from "./errors.ts";
import type { Response } from "./extension.ts";
import {
  add,
  type Confirmed,
  change,
  dated,
  type Entry,
  expire,
  held,
  isAt,
  isSame,
  type Ledger,
  type Owed,
  type Place,
  positionOf,
  type Repeat,
  type Subject,
  update,
  waiting,
} from "./ledger.ts";
import { LedgerStore } from "./ledger_store.ts";
import type { Request } from "./outbox.ts";
import { clock } from "./platform.ts";
import type { StandbyHost } from "./standby.ts";
import { Command, type Payload } from "./wire.ts";

const POLL_BACKOFF_MS = { first: 250, max: 30_000 } as const;
const RETRY_BACKOFF_MS = { first: 50, max: 2000 } as const;
/** The limits of one request. */
const EVENTS_MAX = 64;
const CHARS_MAX = 350_000;
/** The field of a request that only asks what the other host has. */
const NO_EVENTS = { position: Number.MAX_SAFE_INTEGER } as const;
/** The operations that add events to their conversation. */
const EVENT_OPERATIONS = new Set<unknown>([
  "putGrants",
  "putMemberList",
  "pinMessage",
  "removeReaction",
  "muteMember",
  "configureRoom",
  "continueRoom",
]);
const REPEATED_OPERATIONS = new Set<unknown>(["read", "preferences", "hide", "clearHistory", "removeDevice"]);
/** The values of `rtype` that change a friendship, and those that change a room's members. */
const FRIEND_CHANGES = new Set<unknown>([4, 6, 7]);
const MEMBER_CHANGES = new Set<unknown>([12, 13, 15, 16]);

export class Courier {
  /** The number of the application's calls that have no result yet. */
  pending = 0;
  #host: StandbyHost;
  #store: LedgerStore;
  #loaded: Promise<void>;
  /** The handover at the current login and place. */
  #handover?: { login: string; done: Promise<void> };
  #timer?: ReturnType<typeof setTimeout>;
  #rounds = 0;
  /** Above the IDs of the client's other requests. */
  #lastId = 2 ** 52;

  constructor(host: StandbyHost) {
    this.#host = host;
    this.#store = new LedgerStore(host.store, host.account(), (error) => host.notify(["error", error]));
    this.#loaded = this.#change((ledger) => ledger);
    const restart = () => {
      this.#rounds = 0;
      this.#schedule(0);
    };
    host.client.on("state", restart);
    host.client.on("rewind", restart);
  }

  /** Runs a call of the application. A write succeeds once the outbox has it. */
  async call(request: Request): Promise<Payload[]> {
    const { connection, call, outboxSize } = this.#host;
    await this.#loaded;
    if (!(connection.standby || this.#store.ledger.length > 0) || this.pending >= outboxSize) return call(request);
    this.pending++;
    try {
      return await this.#callAndKeep(request, clock() + this.#host.timeoutMs);
    } finally {
      this.pending--;
    }
  }

  async #callAndKeep(given: Request, deadline: number): Promise<Payload[]> {
    // As after a lost response, only these are sent again.
    const isResent = given.kind === "message" || given.kind === "extension";
    let request = given;
    for (let wasConfirmed = false; ; ) {
      await this.#online(deadline);
      const before = this.#place();
      await this.#handOverOnce();
      let result: Payload[];
      try {
        request = await this.#withPosition(request);
        result = await this.#host.call(request);
      } catch (error) {
        if (!isResent || !isFinal(error)) throw error;
        // The new host may have lacked the message's target or key epoch.
        if (!isAt(before, this.#place())) continue;
        throw wasConfirmed ? unconfirmed() : error;
      }
      if (await this.#keep(request, result, deadline)) return result;
      if (!isResent) throw unconfirmed();
      wasConfirmed = true;
    }
  }

  /** Names the newest message in a `hide`, so that a repetition covers the same ones. An empty chat has none. */
  async #withPosition(request: Request): Promise<Request> {
    if (!lacksPosition(request.payload)) return request;
    const { peer, room } = request.payload as Subject;
    const [page] = await this.#request({ op: "history", peer, room, limit: 1 });
    const mid = (page as Response).messages?.[0]?.message.mid;
    return { ...request, payload: { ...request.payload, mid } };
  }

  /** Returns false if the host that has confirmed the write is gone before the outbox has it. */
  async #keep(request: Request, [result]: Payload[], deadline: number): Promise<boolean> {
    const { id: _, ...payload } = request.payload;
    const place = this.#place();
    const isRepeated = REPEATED_OPERATIONS.has(payload.op) || (request.command === Command.Nodes && payload.usermap);
    const write = isRepeated ? { repeat: payload, isNew: true } : undefined;
    for (const subject of write ? [payload as Subject] : subjectsOfEvents(request, result)) {
      for (let failures = 0; ; failures++) {
        const kept = write ? this.#keepRepeat(place, subject, write) : this.#exchange(place, subject);
        const error = await kept.catch((cause: TimError) => cause);
        if (write && !error) break;
        if (!isAt(place, this.#place())) return false;
        // The write is stored, so a refusal to return its events must not fail it.
        if (!error || isFinal(error)) break;
        if (error.kind === "closed" || clock() > deadline) throw unconfirmed(error);
        await new Promise((resolve) => setTimeout(resolve, backoffMs(RETRY_BACKOFF_MS, failures)));
      }
    }
    return true;
  }

  async #keepRepeat(place: Place, subject: Subject, write: Confirmed): Promise<undefined> {
    if (write.repeat.op !== "removeDevice") return this.#exchange(place, subject, NO_EVENTS, write);
    // A removal needs no time, and it may have ended this session.
    await this.#change((ledger) => add(ledger, held(ledger, place, subject), write, { lacksState: true }, Date.now()));
    // For a checkpoint that covers it. If this fails, the next poll gets one.
    await this.#exchange(place, subject, NO_EVENTS).catch(() => {});
  }

  /** Keeps a call from reaching the next host before the handover. */
  #online(deadline: number): Promise<void> {
    const { connection, client, timeoutMs } = this.#host;
    const isSettled = () => connection.state === "online" || connection.state === "closed";
    const timeout = () => new TimError("timeout", `no result within ${timeoutMs} ms; check the connection`);
    if (clock() > deadline) return Promise.reject(timeout());
    if (isSettled()) return Promise.resolve();
    return new Promise((resolve, reject) => {
      const end = () => {
        off();
        clearTimeout(timer);
        if (isSettled()) resolve();
        else reject(timeout());
      };
      const timer = setTimeout(end, deadline - clock());
      const off = client.on("state", () => isSettled() && end());
    });
  }

  #place(): Place {
    return { url: this.#host.connection.atStandby?.url ?? "", epoch: this.#host.epoch() };
  }

  #schedule(delayMs: number): void {
    clearTimeout(this.#timer);
    const isNeeded = this.#host.connection.state === "online" && this.#store.ledger.length > 0;
    this.#timer = isNeeded ? setTimeout(() => this.#settle(), delayMs) : undefined;
  }

  /** Hands over the entries of other places, and releases those that the other host has received. */
  async #settle(): Promise<void> {
    const [timer, place] = [this.#timer, this.#place()];
    await this.#change((ledger) => expire(ledger, Date.now()));
    await (this.#rounds === 0 ? this.#handOverOnce() : this.#handOver());
    for (const entry of this.#entriesAt(place)) await this.#poll(place, entry);
    if (timer === this.#timer) this.#schedule(backoffMs(POLL_BACKOFF_MS, ++this.#rounds));
  }

  #entriesAt(place: Place): Entry[] {
    return this.#store.ledger.filter((entry) => isAt(entry, place));
  }

  /** Asks the host about one of its own entries. */
  async #poll(place: Place, entry: Entry): Promise<void> {
    await this.#exchange(place, entry, NO_EVENTS).catch(async (error) => {
      if (isFinal(error)) await this.#change((ledger) => update(ledger, entry, {}, 0));
    });
  }

  #handOverOnce(): Promise<void> {
    const place = this.#place();
    const login = JSON.stringify([this.#host.connection.generation, place]);
    if (this.#handover?.login !== login) {
      // The host may have lost writes since the last login, and they must precede new ones.
      const polls = Promise.all(this.#entriesAt(place).map((entry) => this.#poll(place, entry)));
      this.#handover = { login, done: polls.then(() => this.#handOver()) };
    }
    return this.#handover.done;
  }

  async #handOver(): Promise<void> {
    const place = this.#place();
    const foreign = expire(this.#store.ledger, Date.now()).filter((entry) => !isAt(entry, place));
    await Promise.all(foreign.map((entry) => this.#handOverEntry(place, entry)));
  }

  /** What fails stays in the outbox. */
  async #handOverEntry(place: Place, entry: Entry): Promise<void> {
    const hasEvents = await this.#storeEvents(place, entry).then(
      () => true,
      () => false,
    );
    const done = entry.repeats.filter(lacksPosition);
    for (const saved of entry.repeats.filter((each) => !lacksPosition(each))) {
      // Version 0.8.0 has saved no checkpoints.
      const repeat = dated(saved);
      try {
        const { call } = this.#host;
        await (repeat.op ? this.#request(repeat) : call({ kind: "write", command: Command.Nodes, payload: repeat }));
        if (!isAt(place, this.#place())) break;
        await this.#keepRepeat(place, entry, { repeat });
      } catch (error) {
        if (!(hasEvents && isFinal(error))) break;
      }
      done.push(saved);
    }
    // Only the host that has confirmed them knows about the events that were not kept.
    const canAsk = entry.url !== place.url && ["", this.#host.connection.standby?.url].includes(entry.url);
    await this.#change((ledger) =>
      change(ledger, entry, ({ events, repeats }) => ({
        events: events.filter(({ position, data }) => !hasEvents || position > positionOf(entry) || (!data && canAsk)),
        repeats: repeats.filter((repeat) => !done.some((each) => isSame(each, repeat))),
      })),
    );
  }

  async #storeEvents(place: Place, entry: Entry): Promise<void> {
    const rest = entry.events.flatMap(({ data }) => data ?? []);
    while (rest.length > 0) {
      let chars = 0;
      const end = rest.findIndex((data, index) => {
        chars += data.length;
        return index === EVENTS_MAX || (index > 0 && chars > CHARS_MAX);
      });
      await this.#exchange(place, entry, { events: rest.splice(0, end < 0 ? rest.length : end) });
    }
  }

  /** Sends the request `outbox`, and applies the response if it comes from `place`. That dates `write`. */
  async #exchange(place: Place, { peer, room }: Subject, fields?: object, write?: Confirmed): Promise<undefined> {
    const earlier = held(this.#store.ledger, place, { peer, room });
    const { checkpoint } = earlier;
    const request = { op: "outbox", peer, room, position: positionOf(earlier), checkpoint, ...fields };
    const [response] = await this.#request(request).finally(() => {
      if (!isAt(place, this.#place())) throw unconfirmed();
    });
    const { outbox = {} } = response as { outbox?: Owed };
    const now = Date.now();
    await this.#change((ledger) =>
      update(write ? add(ledger, earlier, write, outbox, now) : ledger, earlier, outbox, now),
    );
    // The next request starts a new entry, which has no checkpoint.
    if (outbox.lost && checkpoint) await this.#exchange(place, { peer, room }, fields, write);
  }

  #request(fields: Repeat): Promise<Payload[]> {
    const payload = { ...fields, id: ++this.#lastId };
    return this.#host.call({ kind: "extension", command: Command.Extension, payload });
  }

  async #change(changes: (ledger: Ledger) => Ledger): Promise<void> {
    const { network, notify } = this.#host;
    await this.#store.change(changes);
    const all = waiting(this.#store.ledger);
    if (all.length === 0) this.#rounds = 0;
    if (this.#timer === undefined) this.#schedule(POLL_BACKOFF_MS.first);
    if (isSame(all, network.waiting)) return;
    network.waiting = all;
    notify(["waiting", all]);
  }
}

/** Returns the conversations to which a call adds events. A room's creation is kept with its first member list. */
function subjectsOfEvents({ command, payload }: Request, result?: Payload): Subject[] {
  const { op, rtype, node, peer, room } = payload as Request["payload"] & Subject & { node?: string };
  if (command === Command.Message || command === Command.Revoke || command === Command.Burn) {
    return [payload.toTid ? { peer: payload.toTid.node } : { room: payload.roomTid?.node }];
  }
  if (command === Command.Business && FRIEND_CHANGES.has(rtype)) return [{ peer: node }];
  if (command === Command.Business && MEMBER_CHANGES.has(rtype)) return [{ room: node }];
  if (command === Command.Nodes) return Object.keys(payload.roommap ?? {}).map((each) => ({ room: each }));
  const founded = (result as Subject | undefined)?.room;
  return EVENT_OPERATIONS.has(op) ? [{ peer, room }, ...(founded ? [{ room: founded }] : [])] : [];
}

/** Repeating such a write would also cover the messages that have arrived since. */
const lacksPosition = ({ op, mid }: Repeat) => op === "hide" && mid === undefined;

const isFinal = (error: unknown) =>
  error instanceof TimError && error.kind === "rejected" && !error.temporary && error.reason !== "rewind";

const unconfirmed = (cause?: TimError) =>
  new TimError("disconnected", "the host was lost; the request may have taken effect", { cause });
