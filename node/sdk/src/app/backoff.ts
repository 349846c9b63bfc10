/** The wait before a retry: 0.5 to 30 s, with jitter. */
export const backoffMs = (failures: number) => Math.min(500 * 2 ** failures, 30_000) * (1 - Math.random() / 2);
