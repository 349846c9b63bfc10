// One WebSocket without a login, for the mailboxes of one cluster.

import { backoffMs } from "./backoff.ts";
import type { Socket } from "./connection.ts";
import { TimError } from "./errors.ts";
import { clock } from "./platform.ts";
import { Command, decode, encode, type Payload } from "./wire.ts";

/** A device runs one operation at a time, so it waits no longer for a contact's cluster. */
const BRIEF_WAIT_MS = 500;
/** Late `put`s per cluster. A dropped one is sent again, which is harmless. */
const PUTS_MAX = 512;
const CONNECT_TIMEOUT_MS = 5000;
const REQUEST_TIMEOUT_MS = 10_000;
const PING_INTERVAL_MS = 15_000;
const UNANSWERED_PINGS_MAX = 2;
const BACKOFF_MS = { first: 100, max: 30_000 } as const;
/** A connection without subscriptions ends after this long without use, also while it is down. */
const IDLE_MS = 300_000;
/** A page of entries has at most 256 KiB before it is encoded. */
const FRAME_BYTES_MAX = 1 << 20;
const OPEN = 1;

export type SocketClass = new (url: string) => Socket;

export interface MailboxListener {
  /** A subscribed mailbox has new entries, or was deleted. */
  pushed(mailbox: string): void;
  /** Its subscriptions are lost, it is up after a failure, or it has responded late. Its contacts need a poll. */
  interrupted(): void;
  /** It has closed for good, because it is not used. */
  idle(): void;
}

interface Response extends Payload {
  event?: object;
  mailbox?: { id?: string };
  mailboxInfo?: { nonce?: string };
}

/** The connection attempt or request continues. Repeat the operation once `settled` has resolved. */
export class Late extends TimError {
  readonly settled: Promise<void>;

  constructor(url: string, settled: Promise<void>) {
    super("disconnected", `${url} has not responded yet; retry`, { reason: "mailboxesUnreachable" });
    this.settled = settled;
  }
}

export class MailboxConnection {
  usedAt = clock();
  hasSubscriptions = false;
  #url: string;
  #WebSocket: SocketClass;
  #listener: MailboxListener;
  #socket?: Socket;
  /** The current attempt's response to `mailboxInfo`, as JSON. It stays rejected during the backoff. */
  #info: Promise<string>;
  #isUp = false;
  #isClosed = false;
  #failures = 0;
  #unansweredPings = 0;
  #lastId = 0;
  #pending = new Map<number, (result: Response | TimError) => void>();
  /** The `put`s whose response the device has not taken, by its key. */
  #puts = new Map<string, Promise<object>>();
  /** The number of responses that the device has stopped waiting for. */
  #late = 0;
  /** The next ping, or the next attempt. */
  #timer?: ReturnType<typeof setTimeout>;

  constructor(url: string, WebSocket: SocketClass, listener: MailboxListener) {
    this.#url = url;
    this.#WebSocket = WebSocket;
    this.#listener = listener;
    this.#info = this.#open();
  }

  /** Waits only for the first attempt. After a failure, it fails at once until the connection is up again. */
  async info(): Promise<string> {
    this.usedAt = clock();
    if (!this.#isUp && this.#failures > 0) throw this.#unreachable("it is reconnecting");
    return this.#info;
  }

  /** Skips the backoff, and waits for that attempt. */
  connect(): Promise<string> {
    this.usedAt = clock();
    if (!this.#socket && !this.#isClosed) this.#info = this.#open();
    return this.#info;
  }

  /** A refusal is a response. */
  async call(request: { op: string }): Promise<Payload> {
    if (!this.#isUp) throw this.#unreachable("it is reconnecting");
    this.hasSubscriptions ||= request.op === "fetch";
    const [id, response] = this.#expect(REQUEST_TIMEOUT_MS);
    this.#send(Command.Extension, { ...request, id });
    return response;
  }

  /** Sends a `put`, unless an earlier call with `key` has, and waits briefly for its response. */
  async put(key: string, request: { op: string }): Promise<object> {
    const sent = this.#puts.get(key) ?? this.call(request);
    if (this.#puts.size >= PUTS_MAX) this.#puts.clear();
    this.#puts.set(key, sent);
    const response = await this.briefly(sent);
    this.#puts.delete(key);
    return response;
  }

  /** Fails with `Late` unless `response` settles soon. It does not wait while another one is late. */
  briefly<Result>(response: Promise<Result>): Promise<Result> {
    return new Promise((resolve, reject) => {
      let isLate = false;
      const stopWaiting = () => {
        isLate = true;
        this.#late++;
        reject(new Late(this.#url, settled));
      };
      const timer = setTimeout(stopWaiting, this.#late > 0 ? 0 : BRIEF_WAIT_MS);
      const settled = response.then(resolve, reject).then(() => {
        clearTimeout(timer);
        if (!isLate) return;
        this.#late--;
        this.#listener.interrupted();
      });
    });
  }

  close(): void {
    this.#isClosed = true;
    this.#abandon(new TimError("closed", "the connection is closed"));
  }

  #open(): Promise<string> {
    clearTimeout(this.#timer);
    const [id, response] = this.#expect(CONNECT_TIMEOUT_MS);
    const info = response.then((fields) => JSON.stringify(fields));
    // A reconnect has no caller.
    info.catch(() => {});
    try {
      const socket = new this.#WebSocket(this.#url);
      const isCurrent = () => this.#socket === socket;
      this.#socket = socket;
      socket.binaryType = "arraybuffer";
      socket.addEventListener("open", () => isCurrent() && this.#send(Command.Extension, { id, op: "mailboxInfo" }));
      socket.addEventListener("message", ({ data }) => isCurrent() && this.#receive(data as ArrayBuffer));
      socket.addEventListener("close", ({ code }) => isCurrent() && this.#fail(`it closed with code ${code}`));
      socket.addEventListener("error", () => isCurrent() && this.#fail("the connection failed"));
    } catch (cause) {
      this.#fail(String(cause));
    }
    return info;
  }

  #expect(timeoutMs: number): [id: number, response: Promise<Response>] {
    const id = ++this.#lastId;
    const response = new Promise<Response>((resolve, reject) => {
      const timer = setTimeout(() => this.#fail(`no response within ${timeoutMs} ms`), timeoutMs);
      this.#pending.set(id, (result) => {
        clearTimeout(timer);
        this.#pending.delete(id);
        if (result instanceof TimError) reject(result);
        else resolve(result);
      });
    });
    return [id, response];
  }

  #send(command: number, payload?: object): void {
    if ((this.#socket?.readyState ?? OPEN) === OPEN) this.#socket?.send(encode(command, payload));
  }

  #receive(data: ArrayBuffer): void {
    this.#unansweredPings = 0;
    const response = parse(data);
    if (!response) this.#fail("it sent a malformed or oversized frame");
    else if (!this.#isUp) this.#greeted(response);
    else if (response.event) this.#listener.pushed(String(response.mailbox?.id));
    else this.#pending.get(Number(response.id))?.(response);
  }

  #greeted(response: Response): void {
    const { mailboxInfo, error } = response;
    if (typeof mailboxInfo?.nonce !== "string") {
      this.#fail(`it offers no mailboxes${error?.info ? ` (${error.info})` : ""}`);
      return;
    }
    this.#isUp = true;
    this.#puts.clear();
    this.#pending.get(this.#lastId)?.(response);
    this.#keepAlive();
    if (this.#failures > 0) this.#listener.interrupted();
  }

  #keepAlive(): void {
    this.#timer = setTimeout(() => {
      if (this.#closeIfIdle()) return;
      if (this.#unansweredPings++ >= UNANSWERED_PINGS_MAX) return this.#fail("it stopped responding to pings");
      // Only a connection that has lasted ends the backoff.
      this.#failures = 0;
      this.#send(Command.Ping);
      this.#keepAlive();
    }, PING_INTERVAL_MS);
  }

  #fail(cause: string): void {
    const { hasSubscriptions } = this;
    this.#abandon(this.#unreachable(cause));
    const backoff = backoffMs(BACKOFF_MS, this.#failures++);
    this.#timer = setTimeout(() => {
      if (!this.#closeIfIdle()) this.#info = this.#open();
    }, backoff);
    if (!hasSubscriptions) return;
    this.usedAt = clock();
    this.#listener.interrupted();
  }

  #closeIfIdle(): boolean {
    if (this.hasSubscriptions || clock() - this.usedAt < IDLE_MS) return false;
    this.close();
    this.#listener.idle();
    return true;
  }

  #abandon(error: TimError): void {
    const socket = this.#socket;
    this.#socket = undefined;
    this.#isUp = this.hasSubscriptions = false;
    this.#unansweredPings = 0;
    clearTimeout(this.#timer);
    for (const settle of this.#pending.values()) settle(error);
    if (socket?.terminate) socket.terminate();
    else socket?.close();
  }

  #unreachable(cause: string): TimError {
    const text = `cannot use the mailboxes at ${this.#url}: ${cause}; check the connection and retry`;
    return new TimError("disconnected", text, { reason: "mailboxesUnreachable" });
  }
}

function parse(data: ArrayBuffer): Response | undefined {
  try {
    return data.byteLength <= FRAME_BYTES_MAX ? decode(new Uint8Array(data)).payload : undefined;
  } catch {
    return undefined;
  }
}
