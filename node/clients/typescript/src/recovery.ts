// Logs a new device in as an address with nothing but its recovery key, as specified in docs/protocols/network.md.

import { TimError } from "./errors.ts";
import { type HttpOptions, post } from "./http.ts";
import { addressOf, type NetworkCluster } from "./network.ts";
import { loadModule, toTimError, withoutHosts } from "./wasm.ts";
import { Command, encode } from "./wire.ts";

const HOST_URL = /^wss?:\/\/[!-~]+$/;

export interface KeyLoginOptions extends HttpOptions {
  /** The device to add. Pass the same one to the client. */
  device: { id: string; resource?: string; termtyp?: number };
  /** The WebSocket URLs to try in turn. Default: the hosts that the saved key names. */
  url?: string | string[];
}

/** The host that has accepted the key, and the device's credential, which only that host accepts. */
export interface KeyLogin {
  url: string;
  address: string;
  credentials: { credential: string };
}

/** Returns the text that a user saves: the key and its hosts' URLs. Every call that takes a recovery key accepts it. */
export function keyWithHosts(recoveryKey: string, hosts: NetworkCluster[]): string {
  const urls = hosts.map(({ clientUrl = "" }) => clientUrl).filter((url) => HOST_URL.test(url));
  return [withoutHosts(recoveryKey), ...urls].join(" ");
}

/** Returns the WebSocket URLs in a saved key. A plain recovery key has none. */
export const hostsOfKey = (savedKey: string): string[] => savedKey.split(/\s+/).filter((word) => HOST_URL.test(word));

/**
 * Adds a device to the key's address at the first host that accepts it, without an account there. Connect with the
 * result, and call `encryption.setUpAddress`. If all hosts fail, the error is the first refusal, or else the last failure.
 */
export async function logInWithKey(savedKey: string, options: KeyLoginOptions): Promise<KeyLogin> {
  const address = await addressOf(savedKey);
  const urls = [options.url ?? hostsOfKey(savedKey)].flat();
  if (urls.length === 0) throw new TypeError("this recovery key names no host; pass the URL of one as options.url");
  const { id, resource, termtyp } = options.device;
  const failures: TimError[] = [];
  for (const url of urls) {
    const exchange = (answer: string) => {
      const extend = { "tim.device": id, "tim.keyLogin": answer };
      return post(url, encode(Command.Token, { resource, termtyp, extend }), options);
    };
    try {
      const answer = await sign(await exchange(""), savedKey, address, id);
      return { url, address, credentials: { credential: await exchange(answer) } };
    } catch (error) {
      failures.push(
        error instanceof TimError ? error : new TimError("unsupported", `${url}: ${error}`, { cause: error }),
      );
    }
  }
  throw failures.find(({ kind }) => kind === "rejected") ?? failures.at(-1);
}

/** The proof is that of a join, for the challenge and the device in place of an account. Its host record is never sent. */
async function sign(challenge: string, savedKey: string, address: string, deviceId: string): Promise<string> {
  const { name, cluster, time } = JSON.parse(challenge);
  let proof = "";
  const call = async (request: string) => {
    proof = JSON.parse(request).proof ?? proof;
    return JSON.stringify({ network: { name, cluster } });
  };
  const device = new (await loadModule()).Device({ call }, address, deviceId);
  const account = `key login\n${Number(time)}\n${deviceId}`;
  const join = { recoveryKey: withoutHosts(savedKey), mode: "new", standby: "", account };
  try {
    await device.run("joinNetwork", JSON.stringify(join));
  } catch (thrown) {
    throw toTimError(thrown);
  } finally {
    device.free();
  }
  return `${address} ${time} ${proof}`;
}
