// Rooms that an application's backend has declared under its own names.

import type { Client } from "./client.ts";

/** Returns the ID of the room that the backend has declared as `name`, or nothing unless this account is a member. */
export async function findRoom(client: Pick<Client, "roomDetails">, name: string): Promise<string | undefined> {
  const [room] = (await client.roomDetails([`name:${name}`])).keys();
  return room;
}
