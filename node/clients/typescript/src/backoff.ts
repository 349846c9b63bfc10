// Exponential backoff. No I/O.

/** Returns the wait after `failures` earlier failures. `random`, between 0 and 1, shortens it by up to a half. */
export const backoffMs = ({ first, max }: { first: number; max: number }, failures: number, random = Math.random()) =>
  Math.min(first * 2 ** failures, max) * (1 - random / 2);
