// When to retry, and after which errors.

import { isOutage, TimError } from "../errors.ts";
import { StorageError } from "./storage.ts";

export const BACKOFF_MS = { first: 500, max: 30_000 } as const;

export const closed = () => new TimError("closed", "the messenger is closed; open a new one");

export function isTransient(error: unknown): boolean {
  if (error instanceof StorageError) return error.reason !== "damaged";
  return error instanceof TimError && (isOutage(error) || error.kind === "queueFull" || error.reason === "rewind");
}
