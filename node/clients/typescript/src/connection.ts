// Keeps one login alive across WebSocket connections.

import { retryTimeMs } from "./backoff.ts";
import { Code, rejection, TimError } from "./errors.ts";
import { Failover } from "./failover.ts";
import { type Account, type HttpOptions, route } from "./http.ts";
import { renewalTime } from "./jwt.ts";
import type { Events } from "./model.ts";
import { type Bytes, Command, decode, encode, type Frame, type Payload } from "./wire.ts";

const LOGIN_TIMEOUT_MS = 15_000;
const PING_INTERVAL_MS = 15_000;
const UNANSWERED_PINGS_MAX = 2;
const OPEN = 1;
const CLOSE_TOO_BIG = 1009;
const CLOSE_DRAINING = 1012;
/** Unlike other close codes, it is not a logout for a session with extensions. */
const CLOSE_RECONNECTING = 4000;

/**
 * `token` is a login token, a JWT, also a guest's, or a bot's credential. A function is called for the first login, and when
 * its last token has expired or is rejected. With a name and password as well, the server checks those if a login token or JWT is unusable.
 */
export type Credentials = Account | (Partial<Account> & { token: string | (() => string | Promise<string>) });

/** `credential` comes from `createDeviceCredential`, and needs the same `device.id`. It replaces all other fields. */
export type DeviceCredentials = Partial<Account> & { credential: string };

export type State = Events["state"]["state"];

/** The part of the standard WebSocket that the client uses. */
export interface Socket {
  binaryType: string;
  readonly readyState?: number;
  addEventListener(type: "open" | "error", listener: () => void): void;
  addEventListener(type: "message", listener: (event: { data: unknown }) => void): void;
  addEventListener(type: "close", listener: (event: { code: number; reason: string }) => void): void;
  send(data: Bytes): void;
  close(code?: number): void;
  /** Closes without a close frame, which would end a token's session. The `ws` package has it. */
  terminate?(): void;
}

export interface ConnectionOptions extends HttpOptions {
  /** One or more WebSocket URLs, such as `ws://127.0.0.1:5080/tim`. */
  url: string | string[];
  credentials: Credentials | DeviceCredentials;
  /** A stable ID that gives the device its own delivery cursor, a description, and its class for session limits. */
  device?: { id?: string; resource?: string; termtyp?: number };
  /** Opts in to edits, reactions and the events that are not stored, such as `read`, `typing` and `growing`. */
  extensions?: boolean;
  /** Opts in to the list's `revision` and `expiredMid`, for a device that stores messages. Needs `extensions` and `device.id`. */
  localStore?: boolean;
  /** Receives only the end of a long backlog, after a `gap` event. The skipped messages cause no events. Needs `extensions`. */
  gaps?: boolean;
  /** Default: the global `WebSocket`. Before Node.js 22, pass the `ws` package. */
  WebSocket?: new (
    url: string,
  ) => Socket;
}

interface Listener {
  state(change: Events["state"]): void;
  frame(frame: Frame): void;
  /** The server does not accept frames of this size. */
  oversized(size: number, error: TimError): void;
}

export class Connection {
  state?: State;
  account = "";
  server?: string;
  /** As of the latest login. */
  rewindEpoch = 0;
  /** Changes whenever a socket is abandoned. */
  generation = 0;
  /** How an address's device logs in at its standby. Failed attempts then alternate between the two hosts. */
  standby?: { url: string; credential: string };
  /** The same while it is in use. */
  atStandby?: Connection["standby"];
  /** Finds a more exact cause of a logout, which waits for it. */
  explainLogout?: (error: TimError) => Promise<TimError> | undefined;
  #options: ConnectionOptions;
  #listener: Listener;
  #failover: Failover;
  #WebSocket: new (
    url: string,
  ) => Socket;
  #socket?: Socket;
  #timer?: ReturnType<typeof setTimeout>;
  #probeTimer?: ReturnType<typeof setTimeout>;
  #token?: string;
  #tokenIsNew = false;
  #renewTokenAt = Infinity;
  #isInBackoff = false;
  #unansweredPings = 0;
  #largestFrame = 0;

  constructor(options: ConnectionOptions, listener: Listener) {
    this.#options = options;
    this.#listener = listener;
    this.#failover = new Failover([options.url].flat());
    this.#WebSocket = options.WebSocket ?? globalThis.WebSocket;
    if (!this.#WebSocket)
      throw new TypeError('this runtime has no WebSocket; pass the "ws" package as options.WebSocket');
    if (options.localStore && !(options.extensions && options.device?.id)) {
      throw new TypeError("the option localStore needs extensions and device.id");
    }
    if (options.gaps && !options.extensions) throw new TypeError("the option gaps needs extensions");
    if ("credential" in options.credentials && !options.device?.id) {
      throw new TypeError("a device credential needs device.id, the ID of the device that created it");
    }
  }

  get url(): string {
    return (this.atStandby ?? this.#failover).url;
  }

  /** Whether a login is under way. */
  get isOpening(): boolean {
    return this.state !== "online" && !this.#isInBackoff;
  }

  /** Sets the password for later logins, if this client has one. */
  updatePassword(password: string): void {
    const { credentials } = this.#options;
    if (credentials.password === undefined) return;
    this.#options = { ...this.#options, credentials: { ...credentials, password } };
  }

  /** Sets the device credential for later logins, if this client has one. */
  updateCredential(credential: string): void {
    if ("credential" in this.#options.credentials) this.#options = { ...this.#options, credentials: { credential } };
  }

  skipBackoff(): void {
    if (this.#isInBackoff && this.state === "reconnecting") void this.#open();
  }

  /** Replaces the socket unless the server sends something within `limitMs`. A first login keeps its own time limit. */
  probe(limitMs: number): void {
    if (!this.#socket || this.state === "connecting" || this.#probeTimer !== undefined) return;
    this.#probeTimer = setTimeout(() => {
      this.reconnect(new TimError("timeout", `the server did not respond within ${limitMs} ms`));
      this.skipBackoff();
    }, limitMs);
    if (this.state === "online") this.send(encode(Command.Ping));
  }

  /** Like a backoff that only `skipBackoff` ends. */
  disconnect(): void {
    if (!this.state || this.state === "closed") return;
    this.#abandon(false);
    this.#isInBackoff = true;
    this.#enter("reconnecting");
  }

  start(): void {
    void this.#open();
    this.#enter("connecting");
  }

  send(frame: Bytes): void {
    this.#largestFrame = Math.max(this.#largestFrame, frame.length);
    // Browsers log an error for each frame sent between the server's close frame and the close event.
    if ((this.#socket?.readyState ?? OPEN) === OPEN) this.#socket?.send(frame);
  }

  reconnect(error: TimError, draining = false): void {
    if (this.state === "closed") return;
    const isDown = this.state !== "online" && error.code !== Code.Token;
    this.atStandby = isDown && !this.atStandby ? this.standby : undefined;
    this.#abandon(false);
    this.#isInBackoff = true;
    this.#after(this.#failover.failed(draining, Math.random(), retryTimeMs(error.message)), () => this.#open());
    this.#enter("reconnecting", error);
  }

  close(error?: TimError): void {
    if (this.state === "closed") return;
    this.#abandon(true);
    this.#enter("closed", error);
  }

  async #open(): Promise<void> {
    const [generation, { url }] = [this.generation, this];
    const isCurrent = () => generation === this.generation;
    this.#isInBackoff = false;
    this.#after(LOGIN_TIMEOUT_MS, () => this.reconnect(new TimError("timeout", `login at ${url} timed out`)));
    try {
      const login = encode(Command.Login, await this.#login());
      if (!isCurrent()) return;
      const socket = new this.#WebSocket(url);
      this.#socket = socket;
      socket.binaryType = "arraybuffer";
      socket.addEventListener("open", () => isCurrent() && this.send(login));
      socket.addEventListener("message", ({ data }) => isCurrent() && this.#receive(data as ArrayBuffer));
      socket.addEventListener("close", ({ code, reason }) => isCurrent() && this.#closed(code, reason));
      // Some implementations report a failed connection attempt without a close event.
      socket.addEventListener("error", () => setTimeout(() => isCurrent() && this.#closed(1006, "")));
    } catch (cause) {
      if (isCurrent()) this.reconnect(new TimError("disconnected", `cannot log in at ${url}: ${cause}`, { cause }));
    }
  }

  async #login(): Promise<object> {
    const { credentials, device: { id, resource, termtyp } = {}, extensions, localStore, gaps } = this.#options;
    const { name, password: pwd, domain } = credentials;
    const keys = {
      "tim.extensions": extensions ? "1" : undefined,
      "tim.batchedReads": extensions ? "1" : undefined,
      "tim.device": id,
      "tim.gaps": gaps ? "1" : undefined,
      // Otherwise a password or a token would undo a removal that this client has missed.
      "tim.returning": this.account && id ? "1" : undefined,
      "tim.store": localStore ? "1" : undefined,
    };
    const used = this.atStandby ?? credentials;
    if ("credential" in used) return { resource, termtyp, extend: { ...keys, "tim.credential": used.credential } };
    const login = { name, pwd, domain, resource, termtyp, extend: extensions || id !== undefined ? keys : undefined };
    if (!("token" in used)) return login;
    if (typeof used.token !== "function") return { ...login, token: used.token };
    const previous = this.#token;
    if (previous === undefined || Date.now() >= this.#renewTokenAt) {
      this.#token = await used.token();
      this.#renewTokenAt = renewalTime(this.#token);
    }
    // An application may return its cached token until the last moment.
    this.#tokenIsNew = this.#token !== previous;
    return { ...login, token: this.#token };
  }

  #receive(data: ArrayBuffer): void {
    this.#unansweredPings = 0;
    this.#endProbe();
    let frame: Frame;
    try {
      frame = decode(new Uint8Array(data));
    } catch (cause) {
      this.reconnect(new TimError("disconnected", "the server sent a malformed frame", { cause }));
      return;
    }
    const { payload } = frame;
    const acked = frame.command === Command.Ack ? payload.timType : undefined;
    // A standby belongs to another party, which must not be able to destroy the keys.
    if (acked === Command.Logout && payload.n === "deviceRemoved" && !this.atStandby) {
      this.close(new TimError("loggedOut", "TIM-P260 this device was removed from the account"));
    } else if (acked === Command.Logout) {
      this.#loggedOut(
        new TimError("loggedOut", "another login, a password change or an administrator ended the session"),
      );
    } else if (this.state !== "online") {
      if (acked !== undefined) this.#loginResult(payload);
    } else if (acked === 0 && !payload.ok) {
      this.#listener.oversized(this.#largestFrame, rejection(payload));
    } else {
      this.#listener.frame(frame);
    }
  }

  #loggedOut(error: TimError): void {
    const explained = this.explainLogout?.(error);
    if (!explained) return void this.close(error);
    // The socket's close event must not start a new login.
    this.#abandon(true);
    void explained.then((cause) => this.close(cause));
  }

  #loginResult(ack: Payload): void {
    if (ack.ok) {
      this.account = ack.n ?? "";
      this.server = ack.t?.toString();
      this.rewindEpoch = Number(ack.t2 ?? 0);
      this.#keepAlive();
      // A guest has no account, and no other data centre has its rooms.
      if (this.account && !this.atStandby) this.#findDataCenters();
      this.#enter("online");
      return;
    }
    const error = rejection(ack);
    // Only the first host's refusal is final.
    if (this.atStandby) return void this.reconnect(error);
    const canRenew = error.code === Code.Token && this.#token !== undefined && !this.#tokenIsNew;
    if (canRenew) this.#token = undefined;
    if (canRenew || error.temporary || (error.code === Code.Limit && this.account)) this.reconnect(error);
    else this.close(error);
  }

  #findDataCenters(): void {
    const { credentials } = this.#options;
    // A login token, unlike a JWT, is valid in one data centre only.
    const token = "token" in credentials && credentials.password === undefined ? credentials.token : undefined;
    if (typeof token === "string" && !token.includes(".")) return;
    // If the request fails, the known URLs remain.
    route(this.#failover.url, this.account, this.#options).then(
      (urls) => this.#failover.learn(urls),
      () => {},
    );
  }

  #keepAlive(): void {
    this.#after(PING_INTERVAL_MS, () => {
      if (this.#unansweredPings++ >= UNANSWERED_PINGS_MAX) {
        this.reconnect(new TimError("timeout", "the server stopped responding to pings"));
        return;
      }
      this.#failover.reset();
      this.send(encode(Command.Ping));
      this.#keepAlive();
    });
  }

  #closed(closeCode: number, reason: string): void {
    const [, code, info] = /^(\d{4}) (.*)/s.exec(reason) ?? [];
    const text = info ?? `the connection to ${this.url} closed with code ${closeCode} ${reason}`.trim();
    if (closeCode === CLOSE_TOO_BIG) {
      this.#listener.oversized(this.#largestFrame, new TimError("rejected", text, { code: Code.Invalid }));
    }
    const error = new TimError("disconnected", text, { code: code ? Number(code) : undefined });
    this.reconnect(error, closeCode === CLOSE_DRAINING);
  }

  #abandon(logOut: boolean): void {
    const socket = this.#socket;
    this.generation++;
    this.#socket = undefined;
    this.#largestFrame = 0;
    clearTimeout(this.#timer);
    this.#endProbe();
    if (logOut) socket?.close();
    else if (socket?.terminate) socket.terminate();
    else socket?.close(CLOSE_RECONNECTING);
  }

  #endProbe(): void {
    clearTimeout(this.#probeTimer);
    this.#probeTimer = undefined;
  }

  #after(milliseconds: number, action: () => void): void {
    clearTimeout(this.#timer);
    this.#timer = setTimeout(action, milliseconds);
  }

  #enter(state: State, error?: TimError): void {
    this.state = state;
    this.#listener.state({ state, error });
  }
}
