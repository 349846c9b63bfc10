// `client.network`: the account's address in a network of clusters, as specified in docs/protocols/network.md.

import type { DeviceKeys, Host } from "./device_keys.ts";
import type { DeviceStore } from "./device_store.ts";
import { TimError } from "./errors.ts";
import type { Conversation } from "./model.ts";
import { loadModule, toTimError, withoutHosts } from "./wasm.ts";

export interface NetworkCluster {
  id: string;
  /** The WebSocket URL that the cluster advertises. Untrusted. */
  clientUrl?: string;
}

/** The network, and one address in it. */
export interface NetworkStatus {
  name: string;
  /** The cluster that this client is connected to. */
  cluster: NetworkCluster;
  /** Absent if the account has not joined. */
  address?: string;
  hosts: NetworkCluster[];
  /** The own address with a route to this cluster. */
  invitation?: string;
  /** How this cluster hosts the own address. */
  state?: "copying" | "active" | "leaving";
  /** While copying or leaving: the conversations to transfer, and how many of them are done. */
  conversations?: number;
  copied?: number;
  /** The same for attachments, as reported by the host that has them. A host leaves only once all are copied. */
  files?: number;
  filesCopied?: number;
  /** Why they are not being copied, with a code and a remedy. */
  filesObstacle?: string;
  /** Up to 256 contacts and rooms whose conversations cannot be used until one of their hosts returns. */
  waiting?: string[];
  /** In a local account's session: the partners that can be its address's standby, the default first. */
  partners?: NetworkCluster[];
  /** The host that has the own address without an account for its user. The address's client fails over to it. */
  standby?: NetworkCluster;
  /** `full`: it has no room for the address or its newest messages. `ending`: it deletes its copy after 30 days. */
  standbyState?: "copying" | "active" | "full" | "ending";
  /** The IDs of the hosts that do not respond: after `status` if there is a standby, and after a local account's `find`. */
  unreachable?: string[];
}

/** Writes that one of an address's hosts has confirmed, and that the other may lack. */
export interface WaitingWrites {
  /** Absent for changes of the profile and the devices. */
  conversation?: Conversation;
  /** The own messages from this `mid` on are among them. */
  firstMid?: number;
}

/** The choice of an address's other host. */
export interface HostChoice {
  /** The ID of the partner that becomes the standby, in place of the first one. An empty string declines a standby. */
  standby?: string;
  /** The ID of a lost host, or an empty string for the one that does not respond. The other host stays. */
  replace?: string;
}

/** `new`: the key was just generated. `add`: other hosts stay. `only`: they are dropped without being asked. */
export type JoinMode = "new" | "add" | "only";

/** Whether an account ID is an address, or a room ID that of a room across clusters. */
export const isNetworkId = (id: string) => /^tim1[a-z2-7]{52}([a-z2-7]{8})?$/.test(id);

export class Network {
  /** This device keeps these writes, and hands them over if it changes hosts. Each change is a `waiting` event. */
  waiting: readonly WaitingWrites[] = [];
  #host: Host;
  #keys: DeviceKeys;
  #store: DeviceStore;

  constructor(keys: DeviceKeys, host: Host, store: DeviceStore) {
    this.#keys = keys;
    this.#host = host;
    this.#store = store;
  }

  /** Returns what the cluster reports. Unlike `find`, it verifies no signature and does not load the module. */
  async status(): Promise<NetworkStatus> {
    return toStatus((await this.#host.request("network")).network);
  }

  /** Returns the hosts of an address or invitation, or nothing if the network has no such address. */
  async find(address: string): Promise<NetworkStatus | undefined> {
    const found = await this.#keys.run<object | null>("findAddress", { account: address });
    return found ? toStatus(found) : undefined;
  }

  /**
   * Makes this cluster a host of the key's address. Poll `status` until its state is `active`.
   * If `add` finds no other host, this cluster hosts the address only until an earlier host returns. With the
   * address's own `invitation`, it fails instead.
   * An address without another host gets a partner of this cluster as its standby, which sees whom the user talks to.
   */
  async join(
    recoveryKey: string,
    mode: JoinMode = "add",
    invitation?: string,
    choice?: HostChoice,
  ): Promise<NetworkStatus> {
    const state = mode === "only" ? await this.#store.load(await addressOf(recoveryKey)) : undefined;
    const fields = {
      ...choice,
      recoveryKey,
      mode,
      invitation,
      account: this.#host.account(),
      source: state && [...state],
    };
    return toStatus(await this.#keys.run("joinNetwork", fields));
  }

  /** Hands the address over to its other host. Poll `status` until it has no address. */
  async leave(recoveryKey: string): Promise<NetworkStatus> {
    return toStatus(await this.#keys.run("leaveNetwork", { recoveryKey }));
  }

  /** Deletes this device's credential for the address's standby. Call it at a logout that keeps the device's keys. */
  forgetStandby(): Promise<void> {
    return this.#keys.run("keepStandbyLogin");
  }

  /** Returns a single-use token, with which a second client logs in as the address. */
  async token(): Promise<string> {
    return (await this.#host.request("addressToken")).token ?? "";
  }
}

export async function addressOf(recoveryKey: string): Promise<string> {
  const module = await loadModule();
  try {
    return module.addressOf(withoutHosts(recoveryKey));
  } catch (thrown) {
    throw toTimError(thrown);
  }
}

function toStatus(network?: object): NetworkStatus {
  if (!network) throw new TimError("unsupported", "the server's response has no network");
  const isShown = (key: string, value: unknown) => value !== null && key !== "key" && key !== "record";
  const fields = JSON.stringify(network, (key, value) => (isShown(key, value) ? value : undefined));
  return { hosts: [], ...JSON.parse(fields) };
}
