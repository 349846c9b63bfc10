// Exponential backoff. No I/O.

/** Returns the wait after `failures` earlier failures. `random`, between 0 and 1, shortens it by up to a half. */
export const backoffMs = ({ first, max }: { first: number; max: number }, failures: number, random = Math.random()) =>
  Math.min(first * 2 ** failures, max) * (1 - random / 2);

/** Returns a wait with full jitter and of at most 30 s, for clients that an overloaded server has failed together. */
export const spreadMs = (first: number, failures: number, random = Math.random()) =>
  Math.min(first * 2 ** failures, 30_000) * (1 - random);

/** Returns the retry time that an error's text names, up to a minute. */
export function retryTimeMs(text: string): number | undefined {
  const [, milliseconds] = /try again in (\d+) ms/.exec(text) ?? [];
  return milliseconds === undefined ? undefined : Math.min(Number(milliseconds), 60_000);
}
