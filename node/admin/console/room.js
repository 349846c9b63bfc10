// One room and its members.

/** @import { Named } from "./lists.js" */
/** @import { Mute, Room, RoomDetails, View } from "./types.d.ts" */
import { call, may, permissions } from "./api.js";
import { DURATIONS } from "./ban.js";
import { action, domainFields } from "./dialogs.js";
import { actions, badge, card, element, fact, isolated } from "./dom.js";
import { findAccount } from "./find.js";
import { duration, integer, time } from "./format.js";
import { linkTo, namedAccount, PAGE_SIZE, subjectOf, table } from "./lists.js";

/** Changes that give an account access to messages need a higher role than their routes. */
export const mayGrantAccess = () => permissions()?.role === "admin";

const NO_PRIVATE_MEMBERS =
  "Your role cannot add members to a private room, because they could read its messages. Its owner can.";

/** Mutes are found by reading the members, this many per request. */
const MEMBERS_PER_SCAN = 1000;
const SCANS_MAX = 10;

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

/** @type {(room: string, subject: string) => HTMLElement | ""} */
export const reopenRoom = (room, subject) =>
  action("Reopen room", "PATCH /rooms/{room}/settings", {
    ids: { room },
    title: "Reopen this room?",
    subject,
    body: () => ({ closed: false }),
    done: "The room is open.",
  });

/** The members of any other room come from an external user database, or manage themselves. @param {RoomDetails} room */
const hasMemberControls = (room) => Boolean(room.founder || room.declaredName);

/** @type {(details: RoomDetails, member: Named) => Record<string, Node | string>} */
function memberRow(details, member) {
  const { room, founder, managers } = details;
  const [ids, subject] = [{ room, account: member.id }, subjectOf(member)];
  const mute = action("Mute", "PUT /rooms/{room}/muted/{account}", {
    ids,
    title: "Stop this member from writing",
    subject,
    fields: [{ name: "seconds", label: "Duration", options: DURATIONS }],
    body: ({ seconds }) => ({ seconds: Number(seconds) }),
    done: "The member is muted.",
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
    warning: founder
      ? "The member is notified in the owner's name, and can ask to join again."
      : "The member is notified. The room's next declaration can add it again.",
    done: "The member is removed.",
  });
  const ban = action("Ban", "PUT /rooms/{room}/banned/{account}", {
    ids,
    title: "Ban this member from the room?",
    subject,
    warning: "The member is removed, and cannot return until the ban is lifted.",
    done: "The member is banned from the room.",
  });
  const isRemovable = hasMemberControls(details) && member.id !== founder;
  return {
    Name: linkTo("accounts", member),
    Role: member.id === founder ? "Owner" : managers.includes(member.id) ? managerTitle(founder) : "Member",
    Actions: actions(mute, ...(isRemovable ? [founder && mayGrantAccess() ? promote : "", remove, ban] : [])),
  };
}

/** @param {Room} room */
function roomActions({ room, topic = "", declaredName, closed }) {
  const subject = subjectOf({ id: room, name: topic || declaredName || room });
  return actions(
    action("Rename", "PATCH /rooms/{room}", {
      ids: { room },
      title: "Rename the room",
      fields: [{ name: "topic", label: "Room name", value: topic, required: true }],
      body: (values) => values,
      done: "The name is changed.",
    }),
    (closed ? reopenRoom : closeRoom)(room, subject),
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

/** @type {(room: string, list: "members" | "banned" | "invitations") => import("./lists.js").Load<Named>} */
const accountsOf = (room, list) => async (cursor) => {
  const { accounts, next } = await call(`GET /rooms/{room}/${list}`, { room, cursor, limit: PAGE_SIZE });
  return [await Promise.all(accounts.map(namedAccount)), next];
};

/** @param {RoomDetails} room */
function controlsNote(room) {
  if (!hasMemberControls(room)) return "The console cannot add, remove or ban members, because this room has no owner.";
  if (room.founder) {
    const isLimited = room.private && !mayGrantAccess() && may("PUT /rooms/{room}/members/{account}");
    return isLimited ? NO_PRIVATE_MEMBERS : "";
  }
  if (!room.private) return "";
  return "Your backend declares this room. Its next declaration can undo your changes, except bans and mutes.";
}

/** @param {RoomDetails} room */
async function membersCard(room) {
  const list = await table("It has no members.", accountsOf(room.room, "members"), (member) => memberRow(room, member));
  const add = action("Add member", "PUT /rooms/{room}/members/{account}", {
    ids: { room: room.room },
    title: room.founder ? "Add a member in the owner's name" : "Add a member",
    fields: [{ name: "name", label: "Name, login name or ID", required: true }, ...domainFields(room.domain)],
    parameters: async (values) => ({ account: await findAccount(values) }),
    done: "The account is a member.",
  });
  const mayAdd = hasMemberControls(room) && !room.closed && (!room.private || mayGrantAccess());
  const note = controlsNote(room);
  return card("Members", mayAdd ? [add] : [], note && element("p", "muted", note), list);
}

/** @param {string} room */
async function mutesCard(room) {
  /** Those that are found, but not shown yet. @type {Mute[]} */
  const found = [];
  /** @type {string | null | undefined} */
  let cursor;
  let hasUnread = true;
  /** @type {import("./lists.js").Load<Mute & Named>} */
  const load = async () => {
    for (let scans = 0; hasUnread && scans < SCANS_MAX && found.length < PAGE_SIZE; scans++) {
      const page = await call("GET /rooms/{room}/members", { room, cursor, limit: MEMBERS_PER_SCAN, mutes: true });
      found.push(...(page.mutes ?? []));
      cursor = page.next;
      hasUnread = Boolean(cursor);
    }
    const rows = found.splice(0, PAGE_SIZE).map(async (mute) => ({ ...mute, ...(await namedAccount(mute.account)) }));
    return [await Promise.all(rows), hasUnread || found.length > 0 ? "more" : null];
  };
  const list = await table("No member is muted.", load, (one) => ({
    Name: linkTo("accounts", one),
    Until: time(one.untilUnixMillis),
    Actions: actions(
      action("Unmute", "PUT /rooms/{room}/muted/{account}", {
        ids: { room, account: one.id },
        title: "Let this member write again?",
        subject: subjectOf(one),
        body: () => ({ seconds: 0 }),
        done: "The mute has ended.",
      }),
    ),
  }));
  return card("Muted", [], list);
}

/** @param {RoomDetails} room */
async function invitationCards({ room, founder }) {
  if (!founder) return [];
  const list = await table("No invitation is open.", accountsOf(room, "invitations"), (one) => ({
    Name: linkTo("accounts", one),
    Actions: actions(
      action("Withdraw", "DELETE /rooms/{room}/members/{account}", {
        ids: { room, account: one.id },
        title: "Withdraw this invitation?",
        subject: subjectOf(one),
        warning: "If the account has accepted it meanwhile, it is removed from the room.",
        done: "The invitation is withdrawn.",
      }),
    ),
  }));
  return [card("Invited", [], list)];
}

/** @param {string} room */
async function bansCard(room) {
  const list = await table("No account is banned from this room.", accountsOf(room, "banned"), (one) => ({
    Name: linkTo("accounts", one),
    Actions: actions(
      action("Lift ban", "DELETE /rooms/{room}/banned/{account}", {
        ids: { room, account: one.id },
        title: "Let this account return to the room?",
        subject: subjectOf(one),
        done: "The ban is lifted.",
      }),
    ),
  }));
  return card("Banned from the room", [], list);
}

/** @type {View} */
export async function roomView({ id = "" }) {
  const response = await call("GET /rooms/{room}", { room: id, names: true });
  // The URL may hold `name:NAME` instead of the ID.
  const { room } = response;
  const [declaredName] = Object.values(response.roomNames ?? {});
  const details = { ...response, declaredName };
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
  // One list at a time, because each row needs a request for its name.
  return [
    card(details.topic || declaredName || room, [], facts, roomActions(details)),
    ...(await managerCards(details)),
    await membersCard(details),
    await mutesCard(room),
    ...(await invitationCards(details)),
    await bansCard(room),
  ];
}
