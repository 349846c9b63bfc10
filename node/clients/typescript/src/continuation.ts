// Chooses the members of a room that continues another one. It is loaded on first use.

import type { Client } from "./client.ts";

/** Signs the new room's first member list, and returns the earlier members that it lacks, except its `former` ones. */
export async function earlierMembers(client: Client, earlier: string, room: string, former: string[]) {
  await client.encryption.enable({ room });
  const known = new Set([...(await client.members(room)), ...former]);
  const admitted: string[] = [];
  const leftOut: string[] = [];
  for (const { account, access } of await client.encryption.members(earlier)) {
    // Only the earlier founder's signed list counts, or a server could add a reader.
    if (!known.has(account)) (access === "granted" ? admitted : leftOut).push(account);
  }
  return { admitted, leftOut };
}
