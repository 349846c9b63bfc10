// One room and its members.

/** @import { Named } from "./lists.js" */
/** @import { Room, View } from "./types.d.ts" */
import { call, permissions } from "./api.js";
import { DURATIONS } from "./ban.js";
import { action, domainFields } from "./dialogs.js";
import { actions, badge, card, element, fact } from "./dom.js";
import { findAccount } from "./find.js";
import { integer, time } from "./format.js";
import { linkTo, namedAccount, PAGE_SIZE, subjectOf, table } from "./lists.js";

/** Changes that give an account access to messages need a higher role than their routes. */
const mayGrantAccess = () => permissions()?.role === "admin";

/** @param {Room} room */
export const roomStatus = (room) =>
  room.closed ? badge("Closed", "bad") : room.private ? badge("Private", "busy") : badge("Public", "good");

/** @type {(room: string, subject: string) => HTMLElement | ""} */
export const closeRoom = (room, subject) =>
  action("Close room", "PATCH /rooms/{room}/settings", {
    ids: { room },
    title: "Close this room?",
    subject,
    warning: "It accepts no messages or new members until it is reopened. Members can still read its history.",
    body: () => ({ closed: true }),
    done: "The room is closed.",
  });

/** @type {(room: Room, member: Named) => Record<string, Node | string>} */
function memberRow({ room, founder, managers }, member) {
  const [ids, subject] = [{ room, account: member.id }, subjectOf(member)];
  const mute = action("Mute", "PUT /rooms/{room}/muted/{account}", {
    ids,
    title: "Stop this member from writing",
    subject,
    fields: [{ name: "seconds", label: "Duration", options: [...DURATIONS, [0, "End the mute"]] }],
    body: ({ seconds }) => ({ seconds: Number(seconds) }),
    done: "The mute is updated.",
  });
  const promote = action("Make owner", "PATCH /rooms/{room}", {
    ids: { room },
    title: "Transfer the room to this member?",
    subject,
    body: () => ({ founder: member.id }),
    done: "The room has a new owner.",
  });
  const remove = action("Remove", "DELETE /rooms/{room}/members/{account}", {
    ids,
    title: "Remove this member?",
    subject,
    warning: "The member is notified in the owner's name, and can ask to join again.",
    done: "The member is removed.",
  });
  const ban = action("Ban", "PUT /rooms/{room}/banned/{account}", {
    ids,
    title: "Ban this member from the room?",
    subject,
    warning: "The member is removed, and cannot return until it is added again.",
    done: "The member is banned from the room.",
  });
  const isRemovable = founder && member.id !== founder;
  return {
    Name: linkTo("accounts", member),
    Role: member.id === founder ? "Owner" : managers?.includes(member.id) ? "Manager" : "Member",
    Actions: actions(mute, ...(isRemovable ? [mayGrantAccess() ? promote : "", remove, ban] : [])),
  };
}

/** @param {Room} room */
function roomActions({ room, topic = "", closed }) {
  const subject = subjectOf({ id: room, name: topic || room });
  const reopen = action("Reopen room", "PATCH /rooms/{room}/settings", {
    ids: { room },
    title: "Reopen this room?",
    subject,
    body: () => ({ closed: false }),
    done: "The room is open.",
  });
  return actions(
    action("Rename", "PATCH /rooms/{room}", {
      ids: { room },
      title: "Rename the room",
      fields: [{ name: "topic", label: "Room name", value: topic, required: true }],
      body: (values) => values,
      done: "The name is changed.",
    }),
    closed ? reopen : closeRoom(room, subject),
    action("Delete room", "DELETE /rooms/{room}", {
      ids: { room, removeMembers: true },
      title: "Delete this room?",
      subject,
      warning: "All members are removed, and its messages and files become unreadable. This cannot be undone.",
      next: () => "#rooms",
      done: "The room is deleted.",
    }),
  );
}

/** @type {View} */
export async function roomView({ id: room = "" }) {
  const details = await call("GET /rooms/{room}", { room });
  /** @type {(list: "members" | "banned") => import("./lists.js").Load<Named>} */
  const load = (list) => async (cursor) => {
    const { accounts, next } = await call(`GET /rooms/{room}/${list}`, { room, cursor, limit: PAGE_SIZE });
    return [await Promise.all(accounts.map(namedAccount)), next];
  };
  const members = await table("It has no members.", load("members"), (member) => memberRow(details, member));
  const banned = await table("No account is banned from this room.", load("banned"), (one) => ({
    Name: linkTo("accounts", one),
  }));
  const add = action("Add member", "PUT /rooms/{room}/members/{account}", {
    ids: { room },
    title: "Add a member in the owner's name",
    fields: [{ name: "name", label: "Name, login name or ID", required: true }, ...domainFields(details.domain)],
    parameters: async (values) => ({ account: await findAccount(values) }),
    done: "The account is added, or invited if it has to consent.",
  });
  const mayAdd = details.founder && !details.closed && (!details.private || mayGrantAccess());
  const facts = element(
    "dl",
    "facts",
    fact("Room ID", room),
    fact("Members", integer(details.members)),
    fact("Created", time(details.createdUnixMillis)),
    fact("Status", roomStatus(details)),
  );
  return [
    card(details.topic || room, [], facts, roomActions(details)),
    card("Members", mayAdd ? [add] : [], members),
    card("Banned from the room", [], banned),
  ];
}
