// Returns a client from its standby to its first host.

import { backoffMs } from "./backoff.ts";
import { Connection, type ConnectionOptions } from "./connection.ts";
import { TimError } from "./errors.ts";
import { clock } from "./platform.ts";

const BACKOFF_MS = { first: 2000, max: 15_000 } as const;
/** A refused login must not lock the account. */
const AFTER_REFUSAL_MS = 45_000;
/** How long the standby has to respond to pending calls. */
const DRAIN_MS = 2000;
const DRAIN_POLL_MS = 50;

/**
 * Tries to log in at the first host beside `connection`, so that a host that does not work yet interrupts nothing.
 * Returns a function that stops it.
 */
export function failBack(connection: Connection, options: ConnectionOptions, isIdle: () => boolean): () => void {
  const urls = [options.url].flat();
  let probe: Connection | undefined;
  let attempts = 0;
  let timer = setTimeout(attempt, backoffMs(BACKOFF_MS, attempts));

  function attempt(): void {
    const own = new Connection(
      { ...options, url: urls[attempts++ % urls.length] as string },
      {
        state({ state }) {
          if (probe !== own || state === "connecting") return;
          endProbe();
          if (state === "online") leave(clock() + DRAIN_MS);
          else timer = setTimeout(attempt, state === "closed" ? AFTER_REFUSAL_MS : backoffMs(BACKOFF_MS, attempts));
        },
        frame() {},
        oversized() {},
      },
    );
    probe = own;
    own.start();
  }

  /** A logout would end the session that a token resumes. */
  function endProbe(): void {
    const ended = probe;
    probe = undefined;
    ended?.disconnect();
  }

  function leave(deadline: number): void {
    if (isIdle() || clock() > deadline) {
      connection.reconnect(new TimError("disconnected", "the first host is available again"));
      connection.skipBackoff();
    } else {
      timer = setTimeout(() => leave(deadline), DRAIN_POLL_MS);
    }
  }

  return () => {
    clearTimeout(timer);
    endProbe();
  };
}
