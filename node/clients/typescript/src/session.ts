// Joins the connection, the outbox and the inbox, and dispatches events.

import { Attendances } from "./attendances.ts";
import { backoffMs } from "./backoff.ts";
import { Connection, type ConnectionOptions, type State } from "./connection.ts";
import { isOutage, outdatedMid, rejection, TimError } from "./errors.ts";
import { fromTarget, type Response, toNotification } from "./extension.ts";
import { GrowingMessages } from "./growing_messages.ts";
import { Inbox, identity } from "./inbox.ts";
import { type Event, type Events, namesMid, toEvent, toPresence, toStream } from "./model.ts";
import { Outbox, type Request } from "./outbox.ts";
import { clock } from "./platform.ts";
import type { Call, StandbySession } from "./standby.ts";
import { Command, confirmation, encode, type Frame, type Payload } from "./wire.ts";

const SYNC_RETRY_MS = 2000;
const REPAIR_BACKOFF_MS = { first: 500, max: 15_000 } as const;
const RESPONSES = new Set<number>([Command.Ack, Command.History, Command.Nodes, Command.Extension]);

export interface SessionOptions extends ConnectionOptions {
  /** The time limit of `connect` and of each call, including reconnects. Default: 60,000. */
  timeoutMs?: number;
  /** The maximum number of pending calls. Default: 1,000. */
  outboxSize?: number;
}

type Handler<Name extends keyof Events> = (event: Events[Name]) => unknown;

interface Repair {
  run(): Promise<void>;
  isRunning?: boolean;
  /** The next attempt. */
  timer?: ReturnType<typeof setTimeout>;
}

export abstract class Session {
  #handlers = new Map<keyof Events, Set<Handler<never>>>();
  #connection: Connection;
  /** Runs the calls of an address, once its module has loaded. */
  #standby?: Promise<Call | undefined>;
  #outbox: Outbox;
  /** Set once the application attends a room. */
  #attendances?: Attendances;
  #inbox = new Inbox(
    (event) => this.#dispatch(event),
    (error) => this.notify(["error", error]),
  );
  #growing = new GrowingMessages((event) => this.#inbox.push([{ event }], () => {}));
  protected readonly timeoutMs: number;
  protected readonly outboxSize: number;
  #timer?: ReturnType<typeof setTimeout>;
  #syncTimer?: ReturnType<typeof setTimeout>;
  #connected?: Promise<void>;
  /** The server's rewind epoch, and the number of its changes. The first login is no change, unless an epoch was saved. */
  #latest: { epoch?: number; rewinds: number };
  /** The same as the application knows them. They lag while a `rewind` event waits behind earlier deliveries. */
  #announced: { epoch?: number; rewinds: number };
  #repairs: Repair[] = [];
  /** The messages that this connection is streaming, by ID, and what to call when a reader stops one. */
  protected readonly writers = new Map<string, (account: string) => void>();

  constructor(options: SessionOptions, savedEpoch?: number) {
    const { timeoutMs = 60_000, outboxSize = 1000 } = options;
    if (!(timeoutMs > 0 && timeoutMs < 2 ** 31 && outboxSize >= 1)) {
      throw new RangeError("timeoutMs must be positive and below 2^31, and outboxSize at least 1");
    }
    this.timeoutMs = timeoutMs;
    this.outboxSize = outboxSize;
    this.#latest = this.#announced = { epoch: savedEpoch, rewinds: 0 };
    this.#outbox = new Outbox(outboxSize, timeoutMs);
    this.#connection = new Connection(options, {
      state: (change) => this.#stateChanged(change),
      frame: (frame) => this.#receive(frame),
      oversized: (size, error) => this.#outbox.rejectOversized(size, error),
    });
  }

  /** This account's ID. Empty until the first login, and for a guest. */
  get account(): string {
    return this.#connection.account;
  }

  /** The WebSocket URL in use. */
  get url(): string {
    return this.#connection.url;
  }

  /** An opaque ID of the node that accepted the latest login. */
  get server(): string | undefined {
    return this.#connection.server;
  }

  /** Save it with any `mid`, and discard that if it differs after a later login. Needs `extensions`. */
  get rewindEpoch(): number {
    return this.#announced.epoch ?? 0;
  }

  /** Undefined until `connect` is called. */
  get state(): State | undefined {
    return this.#connection.state;
  }

  /** Adds a handler and returns a function that removes it. A delivery is confirmed once its handlers have succeeded. */
  on<Name extends keyof Events>(name: Name, handler: Handler<Name>): () => void {
    const handlers = this.#handlers.get(name) ?? new Set();
    this.#handlers.set(name, handlers.add(handler));
    return () => void handlers.delete(handler);
  }

  /** Logs in, and reconnects from then on until the client is closed. A failure closes the client. */
  connect(): Promise<void> {
    if (this.state === "closed") return Promise.reject(closed());
    if (this.state === "online") return Promise.resolve();
    this.#connected ??= new Promise((resolve, reject) => {
      let cause: TimError | undefined;
      const timer = setTimeout(() => {
        const text = `no login within ${this.timeoutMs} ms; ${cause?.message ?? "check the URL"}`;
        this.#connection.close(new TimError("timeout", text, { code: cause?.code, cause }));
      }, this.timeoutMs);
      const off = this.on("state", ({ state, error }) => {
        cause = error;
        if (state !== "online" && state !== "closed") return;
        off();
        clearTimeout(timer);
        if (state === "online") resolve();
        else reject(error ?? closed());
      });
      if (!this.state) this.#connection.start();
    });
    return this.#connected;
  }

  /** Logs out and fails pending calls. The client cannot be reused. */
  close(): void {
    this.#connection.close();
  }

  /** Drops the connection without a logout, and stays `reconnecting` until `reconnectNow`. Calls wait as in an outage. */
  disconnect(): void {
    this.#connection.disconnect();
  }

  /** Ends the wait before the next reconnect, for example when the network is back. */
  reconnectNow(): void {
    this.#connection.skipBackoff();
  }

  /** Like `connect` without a time limit, for a device that has logged in as `account` before, if that is not empty. */
  protected start(account: string): void {
    this.#connection.account = account;
    this.#connection.start();
  }

  /** Reconnects unless the open socket shows within `limitMs` that it still works. */
  protected probe(limitMs: number): void {
    this.#connection.probe(limitMs);
  }

  /** Resolves once the deliveries so far are handled. */
  protected drained(): Promise<void> {
    return this.#inbox.drained;
  }

  /** Runs before a delivery's handlers. Returns the event to dispatch, if any. A failure leaves it unconfirmed. */
  protected abstract complete(event: Event): Promise<Event | undefined>;

  /** Drops the client's own positions, just before the handlers of `rewind` run. */
  protected abstract rewound(): void;

  /** Returns a function that tells whether the `mid`s that the application has now still hold. */
  protected watchMids(): () => boolean {
    const { rewinds } = this.#announced;
    return () => rewinds === this.#latest.rewinds;
  }

  /** Starts `repair` at each rewind, and retries it until it succeeds or the client is closed. */
  protected repairAfterRewinds(repair: () => Promise<void>): void {
    this.#repairs.push({ run: repair });
  }

  /** Passes what a failover needs to `follow`, whose result runs the calls. After a failure, it may be called again. */
  protected followStandby(follow: (session: StandbySession) => Promise<Call>): void {
    this.#standby ??= follow({
      connection: this.#connection,
      call: (request) => this.#call(request),
      epoch: () => this.#latest.epoch ?? 0,
      notify: (event) => this.notify(event),
    }).catch(() => (this.#standby = undefined));
  }

  /** `watched` is the same in each call. */
  protected attendances(watched: Set<string>): Attendances {
    this.#attendances ??= new Attendances({
      watched,
      account: () => this.account,
      post: (request) => this.post(Command.Extension, request),
      emit: (event) => this.#inbox.push([{ event }], () => {}),
      inOrder: (step) => void this.drained().then(step),
    });
    return this.#attendances;
  }

  protected updatePassword(password: string): void {
    this.#connection.updatePassword(password);
  }

  protected updateCredential(credential: string): void {
    this.#connection.updateCredential(credential);
  }

  protected call(request: Request): Promise<Payload[]> {
    return this.#standby?.then((call) => call?.(request) ?? this.#call(request)) ?? this.#call(request);
  }

  #call(request: Request): Promise<Payload[]> {
    if (this.state === "closed") return Promise.reject(closed());
    const hasMid = request.hasMid || namesMid(request.payload);
    if (hasMid && this.#announced !== this.#latest) return Promise.reject(outdatedMid());
    return new Promise((resolve, reject) => {
      this.#outbox.add({ ...request, hasMid }, clock(), (result) => {
        if (result instanceof TimError) return reject(result);
        resolve(result);
      });
      this.#pump();
    });
  }

  /** Sends a frame that has no response. Returns false, and drops it, unless online. */
  protected post(command: number, payload?: object): boolean {
    if (this.state === "online") this.#connection.send(encode(command, payload));
    return this.state === "online";
  }

  #pump(): void {
    const now = clock();
    if (this.#outbox.expire(now)) this.#connection.reconnect(new TimError("timeout", "a request timed out"));
    if (this.state === "online") for (const frame of this.#outbox.flush(now)) this.#connection.send(frame);
    clearTimeout(this.#timer);
    const wakeAt = this.#outbox.wakeAt(now);
    if (wakeAt < Infinity) this.#timer = setTimeout(() => this.#pump(), wakeAt - now);
  }

  #stateChanged(change: Events["state"]): void {
    clearTimeout(this.#syncTimer);
    if (change.state === "online") {
      this.#learnEpoch(this.#connection.rewindEpoch);
      // A guest has no offline messages.
      if (this.account) this.post(Command.Offline);
      this.#attendances?.loggedIn(this.#outbox);
    } else {
      this.#growing.discardAll();
      this.writers.clear();
    }
    if (change.state === "reconnecting") this.#outbox.disconnected();
    if (change.state === "closed") {
      this.#outbox.close(change.error ?? closed());
      this.#inbox.close();
      for (const { timer } of this.#repairs) clearTimeout(timer);
    }
    this.#pump();
    this.notify(["state", change]);
  }

  #receive(frame: Frame): void {
    const { command, payload, syncId } = frame;
    const { generation } = this.#connection;
    this.#attendances?.inspect(frame);
    // A sync id is valid only on the connection that delivered it.
    const confirm = () =>
      syncId && generation === this.#connection.generation && this.#connection.send(confirmation(syncId));
    if (command === Command.Message || command === Command.Offline) {
      const messages = command === Command.Message ? [payload] : (payload.messageList ?? []);
      const deliveries = messages.map((message) => {
        const [key, { timestamp }] = [identity(message), message];
        if (message.fromTid?.node === this.account && this.#outbox.echo(message)) this.#inbox.markSeen(key, timestamp);
        const event = toEvent(message, this.account);
        if (event[0] === "message") this.#growing.stored(event[1]);
        return { key, timestamp, event };
      });
      this.#inbox.push(deliveries, confirm);
    } else if (command === Command.Presence || command === Command.OfflineEnd) {
      this.#inbox.push(
        [{ event: command === Command.Presence ? toPresence(payload) : ["synced", undefined] }],
        confirm,
      );
    } else if (command === Command.Stream) {
      this.#inbox.push([{ event: toStream(payload) }], confirm);
    } else if (command === Command.Extension && "event" in payload) {
      this.#receiveEvent(payload as Response);
    } else if (command === Command.Ack && payload.timType === Command.Offline && rejection(payload).temporary) {
      this.#syncTimer = setTimeout(() => this.post(Command.Offline), SYNC_RETRY_MS);
    } else if (RESPONSES.has(command)) {
      const error = this.#outbox.respond(frame, clock());
      if (error) this.notify(["error", error]);
    }
    this.#pump();
  }

  #receiveEvent({ event: received }: Response): void {
    for (const single of received?.receipts?.map((receipt) => ({ ...received, ...receipt })) ?? [received]) {
      const event = toNotification({ event: single });
      if (event?.[0] === "rewind") this.#learnEpoch(event[1].epoch);
      else if (event) this.#inbox.push([{ event }], () => {});
      else this.#receiveStreamed({ event: single });
    }
  }

  #receiveStreamed({ event }: Response): void {
    if (!event) return;
    const name = { conversation: fromTarget(event), from: event.account ?? "", id: String(event.messageId) };
    if (event.kind === "piece") this.#growing.piece(name, event.offset ?? 0, event.text ?? "");
    if (event.kind === "discarded") this.#growing.discard(name);
    if (event.kind === "stopped") this.writers.get(name.id)?.(name.from);
  }

  #learnEpoch(epoch: number): void {
    if (this.#latest.epoch === undefined) this.#latest.epoch = epoch;
    if (this.#latest.epoch === epoch) return;
    // An event that is still waiting also announces this rewind.
    const mayDrop = this.#announced !== this.#latest;
    this.#latest = { epoch, rewinds: this.#latest.rewinds + 1 };
    this.#outbox.rewound();
    this.#inbox.push([{ event: ["rewind", { epoch }] }], () => {}, { mayDrop });
  }

  #announceRewind(): Event {
    this.#announced = this.#latest;
    this.rewound();
    for (const repair of this.#repairs) void this.#repair(repair);
    return ["rewind", { epoch: this.rewindEpoch }];
  }

  /** Runs one attempt at a time, and reports the first failure that is no outage. */
  async #repair(repair: Repair, failures = 0, isReported = false): Promise<void> {
    if (repair.isRunning) return;
    const started = this.#announced;
    clearTimeout(repair.timer);
    repair.isRunning = true;
    const error = await repair.run().catch((cause) => {
      return cause instanceof TimError ? cause : new TimError("encryption", String(cause), { cause });
    });
    repair.isRunning = false;
    if (this.state === "closed") return;
    if (started !== this.#announced) return this.#repair(repair);
    if (!error) return;
    const backoff = backoffMs(REPAIR_BACKOFF_MS, failures);
    repair.timer = setTimeout(() => this.#repair(repair, failures + 1, isReported || !isOutage(error)), backoff);
    if (!isReported && !isOutage(error)) this.notify(["error", error]);
  }

  async #dispatch(delivered: Event): Promise<void> {
    const event = delivered[0] === "rewind" ? this.#announceRewind() : await this.complete(delivered);
    if (!event) return;
    const [name, value] = event;
    for (const handler of [...(this.#handlers.get(name) ?? [])]) await handler(value as never);
  }

  /** Calls handlers at once, without waiting for the inbox. Their failures, and errors without a handler, are logged. */
  protected notify([name, value]: Event): void {
    const handlers = [...(this.#handlers.get(name) ?? [])];
    if (name === "error" && handlers.length === 0) console.error(value);
    for (const handler of handlers) (async () => handler(value as never))().catch(console.error);
  }
}

const closed = () => new TimError("closed", "the client is closed; create a new one");
