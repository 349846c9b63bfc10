// Lets the device of an address fail over to its standby, and return.
// Only a client that is logged in as an address loads this module.

import { backoffMs } from "./backoff.ts";
import type { Connection, ConnectionOptions } from "./connection.ts";
import { Courier } from "./courier.ts";
import type { DeviceKeys, Host } from "./device_keys.ts";
import type { DeviceStore } from "./device_store.ts";
import { TimError } from "./errors.ts";
import { failBack } from "./failback.ts";
import { post } from "./http.ts";
import type { Event } from "./model.ts";
import type { Network, NetworkStatus } from "./network.ts";
import type { Request } from "./outbox.ts";
import { clock, fromUtf8 } from "./platform.ts";
import type { Session } from "./session.ts";
import { Command, encode, type Payload } from "./wire.ts";

const WATCH_INTERVAL_MS = 2000;
/** A host that does not respond to a ping within this time counts as failed. */
const SILENCE_MS = 5000;
/** How long the first login after an outage may take before the standby is tried. */
const HEAD_START_MS = 2000;
/** Another device may add or change the standby at any time. */
const REFRESH_MS = 300_000;
/** A standby logs its guests out just before it ends their credentials. */
const CREDENTIAL_END_MS = 500;
/** How long a logout waits for its cause. */
const EXPLANATION_MS = 3000;
const BACKOFF_MS = { first: 250, max: REFRESH_MS } as const;

type Login = NonNullable<Connection["standby"]>;

export type Call = (request: Request) => Promise<Payload[]>;

export interface StandbySession {
  connection: Connection;
  /** Bypasses the outbox. */
  call: Call;
  /** The host's rewind epoch, which the application may not know yet. */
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

/** Returns the function that runs the session's calls from now on. */
export function follow(host: StandbyHost): Call {
  const standby = new Standby(host);
  return (request) => standby.call(request);
}

class Standby {
  #host: StandbyHost;
  #courier: Courier;
  #stopFailback?: () => void;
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
    this.#courier = new Courier(host);
    this.#firstUrl = host.connection.url;
    this.#downSince = clock();
    this.#loaded = this.#load().catch(() => {});
    host.connection.explainLogout = (error) => this.#explainLogout(error);
    host.client.on("state", () => this.#stateChanged());
    // Without a conversation, it may announce another standby.
    host.client.on("changed", ({ conversation }) => {
      if (!conversation && !host.connection.atStandby) this.#prepare().catch(() => {});
    });
    this.#stateChanged();
  }

  async call(request: Request): Promise<Payload[]> {
    await this.#loaded;
    const result = await this.#courier.call(request);
    const { command, payload } = request;
    const isSetting = payload.op === "preferences" || (command === Command.Nodes && payload.usermap);
    if (isSetting && !this.#host.connection.atStandby) this.#prepare().catch(() => {});
    return result;
  }

  /** Finds out whether the address has a new home. A login would too, but could evict the device that evicted this one. */
  #explainLogout(logout: TimError): Promise<TimError> | undefined {
    const { connection, options } = this.#host;
    const [{ url }, used] = [connection, connection.atStandby ?? options.credentials];
    if (!("credential" in used)) return undefined;
    const auth = { extend: { "tim.device": options.device?.id, "tim.credential": used.credential } };
    const frame = encode(Command.Extension, { auth, request: { id: 1, op: "conversations", limit: 1 } });
    return new Promise((resolve) => {
      const limit = setTimeout(() => resolve(logout), EXPLANATION_MS);
      setTimeout(async () => {
        const refusal = await post(url, frame, options).catch((error) => error);
        clearTimeout(limit);
        resolve(refusal.timCode === "TIM-P214" ? refusal : logout);
      }, CREDENTIAL_END_MS);
    });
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
    this.#stopFailback?.();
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
    const { connection, options } = this.#host;
    if (atStandby) this.#stopFailback = failBack(connection, options, () => this.#courier.pending === 0);
    else void this.#repeat(() => this.#prepare());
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
}

const isRefusal = (error: unknown) => error instanceof TimError && error.kind === "rejected" && !error.temporary;
