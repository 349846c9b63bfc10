// One room and its members.

/** @import { Named } from "./lists.js" */
/** @import { Room, RoomDetails, View } from "./types.d.ts" */
import { call, permissions } from "./api.js";
import { DURATIONS } from "./ban.js";
import { action, domainFields } from "./dialogs.js";
import { actions, badge, card, element, fact, isolated } from "./dom.js";
import { findAccount } from "./find.js";
import { duration, integer, time } from "./format.js";
import { linkTo, namedAccount, PAGE_SIZE, subjectOf, table } from "./lists.js";

/** Changes that give an account access to messages need a higher role than their routes. */
const mayGrantAccess = () => permissions()?.role === "admin";

/** A declaration calls its room's managers moderators. @param {string | undefined} founder */
const managerTitle = (founder) => (founder ? "Manager" : "Moderator");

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

/** @type {(room: RoomDetails, member: Named) => Record<string, Node | string>} */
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
    Role: member.id === founder ? "Owner" : managers.includes(member.id) ? managerTitle(founder) : "Member",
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

/**
 * Lists only what differs from a new room.
 * @param {RoomDetails} room
 */
function settingFacts({ founder, announcement, historyHidden, slowModeSeconds, archived, revision }) {
  const writers = founder ? "Only the owner and managers can send" : "Only moderators can send";
  // JSON.parse rounds integers above 2^53.
  const shownRevision = Number.isSafeInteger(revision) ? String(revision) : `About ${revision}`;
  return [
    announcement ? fact("Announcement mode", "On", writers) : "",
    slowModeSeconds ? fact("Slow mode", duration(slowModeSeconds), "Between a member's messages") : "",
    historyHidden ? fact("History", "Hidden", "Members read only what was sent during their membership") : "",
    archived ? fact("Archived", "Yes") : "",
    revision === undefined ? "" : fact("Revision", shownRevision),
  ];
}

/**
 * The pages of members have an arbitrary order, so a manager could be on any of them.
 * @param {RoomDetails} room
 */
async function managerCards({ founder, managers }) {
  if (managers.length === 0) return [];
  /** @type {import("./lists.js").Load<Named>} */
  const load = async (start = "0") => {
    const end = Number(start) + PAGE_SIZE;
    const page = await Promise.all(managers.slice(Number(start), end).map(namedAccount));
    return [page, end < managers.length ? String(end) : null];
  };
  const list = await table("", load, (one) => ({ Name: linkTo("accounts", one) }));
  return [card(`${managerTitle(founder)}s`, [], list)];
}

/** @type {(room: RoomDetails, declaredName?: string) => HTMLElement | ""} */
function missingControlsNote(room, declaredName) {
  if (room.founder) return "";
  const reason =
    declaredName && room.private
      ? "Your backend declares this room, so add, remove and ban members there. Its next declaration can also undo a change of the room's name or status."
      : "The console adds, removes and bans members in the owner's name, and this room has no owner.";
  return element("p", "muted", reason);
}

/** @type {View} */
export async function roomView({ id = "" }) {
  const details = await call("GET /rooms/{room}", { room: id, names: true });
  // The URL may hold `name:NAME` instead of the ID.
  const { room } = details;
  const [declaredName] = Object.values(details.roomNames ?? {});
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
    declaredName ? fact("Declared name", isolated(declaredName)) : "",
    fact("Members", integer(details.members)),
    fact("Created", time(details.createdUnixMillis)),
    fact("Status", roomStatus(details)),
    ...settingFacts(details),
  );
  return [
    card(details.topic || declaredName || room, [], facts, roomActions(details)),
    ...(await managerCards(details)),
    card("Members", mayAdd ? [add] : [], missingControlsNote(details, declaredName), members),
    card("Banned from the room", [], banned),
  ];
}
