// When to retry, and after which errors.

import { isOutage, TimError } from "../errors.ts";
import { StorageError } from "./storage.ts";

/** The wait before a retry: 0.5 to 30 s, with jitter. */
export const backoffMs = (failures: number) => Math.min(500 * 2 ** failures, 30_000) * (1 - Math.random() / 2);

export function isTransient(error: unknown): boolean {
  if (error instanceof StorageError) return error.reason !== "damaged";
  return error instanceof TimError && (isOutage(error) || error.kind === "queueFull" || error.reason === "rewind");
}
