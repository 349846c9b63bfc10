// The list of rooms.

/** @import { View } from "./types.d.ts" */
import { call } from "./api.js";
import { action, domainFields } from "./dialogs.js";
import { card, hashOf } from "./dom.js";
import { integer, time } from "./format.js";
import { domainCell, findAccount, linkTo, search, table } from "./lists.js";
import { roomStatus } from "./room.js";

/** @type {View} */
export async function roomsView({ domain }) {
  const create = action("Create room", "POST /rooms", {
    title: "New room",
    fields: [
      { name: "topic", label: "Room name", required: true },
      { name: "name", label: "Owner's login name or ID", required: true },
      ...domainFields(domain),
      {
        name: "access",
        label: "Joining",
        options: [
          ["private", "Needs approval"],
          ["public", "Open to every account"],
        ],
      },
    ],
    body: async ({ topic, name, domain, access }) => ({
      topic,
      domain,
      founder: await findAccount({ name, domain }),
      private: access === "private",
    }),
    next: ({ room }) => hashOf("rooms", { id: room }),
    done: "The room is created.",
  });
  const find = search("Find", [{ name: "id", label: "Room ID" }, ...domainFields(domain)], async (values) => {
    if (values.id) await call("GET /rooms/{room}", { room: values.id });
    return hashOf("rooms", values);
  });
  const list = await table(
    "There are no rooms.",
    async (after) => {
      const { rooms, next } = await call("GET /rooms", { domain, after });
      return [rooms, next];
    },
    (room) => ({
      Name: linkTo("rooms", { id: room.room, name: room.topic }),
      ...domainCell(room.domain),
      Members: integer(room.members),
      Created: time(room.createdUnixMillis),
      Status: roomStatus(room),
    }),
  );
  return [card("Rooms", [create], find, list)];
}
