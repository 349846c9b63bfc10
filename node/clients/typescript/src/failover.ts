// Chooses where and when to reconnect. No I/O.

import { backoffMs, spreadMs } from "./backoff.ts";
import { normalizeUrl } from "./platform.ts";

const BACKOFF_MS = { first: 100, max: 5000 } as const;
const SPREAD_FIRST_MS = 1000;
const ROUTED_MAX = 8;

export class Failover {
  #given: string[];
  /** The URL in use comes first. */
  #urls: string[];
  #failures = 0;
  /** The failures that named a retry time. */
  #refusals = 0;

  constructor(urls: string[]) {
    if (urls.length === 0 || !urls.every(isWebSocketUrl)) {
      throw new TypeError(
        `url must be one or more ws:// or wss:// URLs, such as ws://127.0.0.1:5080/tim; got "${urls}"`,
      );
    }
    this.#given = urls.map(normalizeUrl);
    this.#urls = [...this.#given];
  }

  get url(): string {
    return this.#urls[0] as string;
  }

  /** Takes the URLs from `GET /route`. A client that uses TLS gains no plaintext URL, which would expose its password. */
  learn(routed: unknown[]): void {
    const needsTls = [this.url, ...this.#given].some(isTls);
    const usable = routed
      .filter(isWebSocketUrl)
      .map(normalizeUrl)
      .filter((url) => isTls(url) || !needsTls);
    const following = this.#given.slice(this.#given.indexOf(this.url) + 1);
    this.#urls = [...new Set([this.url, ...following, ...this.#given, ...usable.slice(0, ROUTED_MAX)])];
  }

  /** Selects the next URL and returns the delay in milliseconds. `random` is between 0 and 1. */
  failed(draining: boolean, random: number, retryTimeMs?: number): number {
    const failures = this.#failures++;
    // The first retry stays in the data centre, because usually only one node has failed.
    if (failures > 0 || this.#given.includes(this.#urls[1] ?? "")) this.#urls.push(this.#urls.shift() as string);
    if (retryTimeMs !== undefined) return retryTimeMs + spreadMs(SPREAD_FIRST_MS, this.#refusals++, random);
    return draining && failures === 0 ? 0 : backoffMs(BACKOFF_MS, failures, random);
  }

  /** The connection has proved stable. */
  reset(): void {
    this.#failures = this.#refusals = 0;
  }
}

const isTls = (url: string) => url.startsWith("wss:");

function isWebSocketUrl(url: unknown): url is string {
  try {
    return typeof url === "string" && /^wss?:[^#]*$/.test(normalizeUrl(url));
  } catch {
    return false;
  }
}
