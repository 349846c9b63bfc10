import { existsSync } from "node:fs";
import { delimiter, resolve } from "node:path";

/** Returns the path of the first of these programs that is installed. */
export function findProgram(...names: string[]): string {
  const directories = (process.env.PATH ?? "").split(delimiter);
  const file = names.flatMap((name) => directories.map((directory) => resolve(directory, name))).find(existsSync);
  if (!file) throw new Error(`${names[0]} not found: run e2e/install-prerequisites`);
  return file;
}
