// The client's calls that a `Messenger` offers unchanged, except that they do not wait for a connection.

import type { Client } from "../client.ts";
import type { AppClient } from "./app_client.ts";

/** `changed` runs after one of `changes` has succeeded, with its first argument. */
function delegate<Name extends keyof Client>(
  client: AppClient,
  queries: Name[],
  changes: Name[],
  changed: (subject: string) => void = () => {},
): Pick<Client, Name> {
  const method =
    (name: Name) =>
    async (...parameters: unknown[]) => {
      const call = () => Reflect.apply(client[name] as () => Promise<unknown>, client, parameters);
      if (queries.includes(name)) return client.ifOnline(call);
      const result = await client.andSync(call);
      changed(String(parameters[0]));
      return result;
    };
  return Object.fromEntries([...queries, ...changes].map((name) => [name, method(name)])) as Pick<Client, Name>;
}

export const contactCalls = (client: AppClient) =>
  delegate(client, ["friends", "blocked", "findAccount", "searchPeople"], ["addFriend", "removeFriend", "block"]);

export const roomCalls = (client: AppClient, changed: (room: string) => void) =>
  delegate(
    client,
    [
      "rooms",
      "archivedRooms",
      "searchRooms",
      "banned",
      "blockedRooms",
      "invitations",
      "createLink",
      "revokeLinks",
      "previewLink",
      "rejectJoin",
      "muteMember",
      "removeReaction",
    ],
    [
      "createRoom",
      "continueRoom",
      "joinRoom",
      "joinByLink",
      "acceptInvitation",
      "declineInvitation",
      "leaveRoom",
      "dissolveRoom",
      "updateRoom",
      "configureRoom",
      "addMember",
      "removeMember",
    ],
    changed,
  );

export const accountCalls = (client: AppClient, profileChanged: () => void) =>
  delegate(
    client,
    [
      "changePassword",
      "hasTemporaryPassword",
      "createDeviceCredential",
      "devices",
      "removeDevice",
      "limits",
      "pushInfo",
      "directory",
      "setUnlisted",
    ],
    ["updateProfile"],
    profileChanged,
  );
