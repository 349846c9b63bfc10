// The list of rooms.

/** @import { View } from "./types.d.ts" */
import { action, domainFields } from "./dialogs.js";
import { card, element, hashOf, isolated } from "./dom.js";
import { findAccount, searchableList } from "./find.js";
import { integer, time } from "./format.js";
import { domainCell, linkTo } from "./lists.js";
import { mayGrantAccess, roomStatus } from "./room.js";

/** @type {[string, string]} */
const PRIVATE = ["private", "Needs approval"];
/** @type {[string, string]} */
const PUBLIC = ["public", "Open to every account"];

/** @type {View} */
export async function roomsView({ domain }) {
  const create = action("Create room", "POST /rooms", {
    title: "New room",
    fields: [
      { name: "topic", label: "Room name", required: true },
      { name: "name", label: "Owner's name, login name or ID", required: true },
      ...domainFields(domain),
      {
        name: "access",
        label: "Joining",
        hint: mayGrantAccess() ? undefined : "A private room needs the admin role, which can add its members.",
        options: mayGrantAccess() ? [PRIVATE, PUBLIC] : [PUBLIC],
      },
    ],
    body: async ({ topic, name, domain, access, choice }) => ({
      topic,
      domain,
      founder: await findAccount({ name, domain, choice }),
      private: access === "private",
    }),
    next: ({ room }) => hashOf("rooms", { id: room }),
    done: "The room is created.",
  });
  const list = await searchableList("rooms", domain, (room) => ({
    Name: element(
      "div",
      "",
      linkTo("rooms", { id: room.room, name: room.topic || room.declaredName }),
      room.topic && room.declaredName ? element("div", "muted", isolated(room.declaredName)) : "",
    ),
    ...domainCell(room.domain),
    Members: integer(room.members),
    Created: time(room.createdUnixMillis),
    Status: roomStatus(room),
  }));
  return [card("Rooms", [create], ...list)];
}
