// Keeps a long sync token off the network: sends its handle instead, and appends the suffixes that the server returns.

import { Code, TimError } from "./errors.ts";
import type { Response } from "./extension.ts";

type Fetch = (token: string | undefined) => Promise<Response>;

export class ShortTokens {
  #fetch: Fetch;
  #last?: { token?: string; handle?: string };

  constructor(fetch: Fetch) {
    this.#fetch = fetch;
  }

  /** Call it for each connection, because only one node knows a handle. */
  reset(): void {
    this.#last = undefined;
  }

  /** Takes a whole token, and returns a response with a whole one. */
  async fetch(token: string | undefined): Promise<Response> {
    const handle = this.#last?.token === token ? this.#last?.handle : undefined;
    const response = await this.#fetch(handle ?? token).catch((error) => {
      if (handle && error instanceof TimError && error.code === Code.Invalid) return this.#fetch(token);
      throw error;
    });
    const next = response.tokenSuffix === undefined ? response.token : `${token}${response.tokenSuffix}`;
    this.#last = { token: next, handle: response.tokenHandle };
    return { ...response, token: next };
  }
}
