// Runs tim-e2ee's `Device` one operation at a time, and keeps it consistent with the store.

import { type DeviceStore, sameBytes } from "./device_store.ts";
import { TimError } from "./errors.ts";
import type { Response } from "./extension.ts";
import { loadModule, type Module, toTimError, withoutHosts } from "./wasm.ts";

/** How often an operation starts again because another client has changed the store. */
const CONFLICTS_MAX = 3;

export interface Host {
  account(): string;
  /** Sends a request of command 98. */
  request(op: string, fields?: object): Promise<Response>;
}

/** What private contacts add to the module's host. */
export interface PrivateHost {
  url(): string;
  mailboxInfo(url: string): Promise<string>;
  callMailbox(url: string, request: string): Promise<string>;
  /** `key` is the same when the module repeats the request. */
  put(url: string, key: string, request: string): Promise<string>;
  /** Called after the account's identity, its devices or this device's keys have changed. */
  keysChanged(): void;
}

class Conflict extends Error {}

export class DeviceKeys {
  /** Set once the code of private contacts is loaded. */
  privateHost?: PrivateHost;
  #host: Host;
  #store: DeviceStore;
  #deviceId: string;
  /** What the store held when it was last read or written. Undefined until then. */
  #stored?: { state?: Uint8Array };
  #device?: InstanceType<Module["Device"]>;
  /** The failure of the host during the current operation. */
  #failure?: unknown;
  #tail: Promise<unknown> = Promise.resolve();

  constructor(host: Host, store: DeviceStore, deviceId: string) {
    this.#host = host;
    this.#store = store;
    this.#deviceId = deviceId;
  }

  /** Whether the store has a state for this account. It does not load the module. */
  exist(): Promise<boolean> {
    return this.#inTurn(async () => (this.#stored ?? (await this.#read())).state !== undefined);
  }

  /** Adopts what another client has stored, and exchanges pinned identities with the account's other devices. */
  async refresh(): Promise<void> {
    if ((await this.#inTurn(() => this.#read())).state) await this.run("sync");
  }

  /** Drops the sessions and positions that a rewind has invalidated, and syncs. Later operations wait for it. */
  async rewound(): Promise<void> {
    await this.#inTurn(async () => (await this.#read()).state && this.#withDevice((device) => device.rewound()));
    this.privateHost?.keysChanged();
  }

  /** Deletes the state. */
  delete(): Promise<void> {
    return this.#inTurn(async () => {
      await this.#read();
      await this.#save(undefined);
      this.#discardDevice();
    });
  }

  /** Runs an operation of node/clients/e2ee/wasm. */
  run<Result = void>(operation: string, fields: object = {}): Promise<Result> {
    const { recoveryKey } = fields as { recoveryKey?: unknown };
    const given = typeof recoveryKey === "string" ? { ...fields, recoveryKey: withoutHosts(recoveryKey) } : fields;
    return this.#inTurn(() =>
      this.#withDevice(async (device) => JSON.parse(await device.run(operation, JSON.stringify(given)))),
    );
  }

  async #withDevice<Result>(use: (device: InstanceType<Module["Device"]>) => Promise<Result>): Promise<Result> {
    this.#device ??= await this.#open();
    this.#failure = undefined;
    try {
      return await use(this.#device);
    } catch (thrown) {
      throw this.#failure ?? toTimError(thrown);
    }
  }

  #inTurn<Result>(work: () => Promise<Result>): Promise<Result> {
    const result = this.#tail.then(async () => {
      for (let conflicts = 0; conflicts < CONFLICTS_MAX; conflicts++) {
        try {
          return await work();
        } catch (error) {
          if (!(error instanceof Conflict)) throw error;
          await this.#read();
        }
      }
      const text = "another client keeps changing this device's keys; close it and retry";
      throw new TimError("encryption", text, { reason: "storeConflict" });
    });
    this.#tail = result.catch(() => {});
    return result;
  }

  async #read(): Promise<{ state?: Uint8Array }> {
    const account = this.#host.account();
    if (!account) throw new TimError("disconnected", "encryption needs a login; await connect() first");
    const state = await this.#store.load(account).catch(storeFailed);
    if (!sameBytes(state, this.#stored?.state)) this.#discardDevice();
    this.#stored = { state };
    return this.#stored;
  }

  async #save(state: Uint8Array | undefined): Promise<void> {
    const isSaved = await this.#store.save(this.#host.account(), state, this.#stored?.state).catch(storeFailed);
    if (!isSaved) throw new Conflict();
    this.#stored = { state };
  }

  async #open(): Promise<InstanceType<Module["Device"]>> {
    const { state } = this.#stored ?? (await this.#read());
    const { Device } = await loadModule();
    const fail = (error: unknown) => {
      this.#failure = error;
      throw error;
    };
    const host = {
      call: (request: string) => this.#call(request).catch(fail),
      save: (next: Uint8Array) => this.#save(next).catch(fail),
      url: () => this.privateHost?.url() ?? "",
      mailboxInfo: (url: string) => this.privateHost?.mailboxInfo(url).catch(fail),
      callMailbox: (url: string, request: string) => this.privateHost?.callMailbox(url, request).catch(fail),
      put: (url: string, key: string, request: string) => this.privateHost?.put(url, key, request).catch(fail),
    };
    try {
      return new Device(host, this.#host.account(), this.#deviceId, state);
    } catch (thrown) {
      throw toTimError(thrown);
    }
  }

  /** The module expects the server's refusals as responses. */
  async #call(request: string): Promise<string> {
    const { op, ...fields } = JSON.parse(request);
    try {
      return JSON.stringify(await this.#host.request(op, fields));
    } catch (error) {
      if (!(error instanceof TimError && error.kind === "rejected")) throw error;
      return JSON.stringify({ error: { code: error.code, info: error.message } });
    }
  }

  #discardDevice(): void {
    this.#device?.free();
    this.#device = undefined;
  }
}

function storeFailed(cause: unknown): never {
  throw new TimError("encryption", `cannot access the device's key store: ${cause}`, { reason: "store", cause });
}
