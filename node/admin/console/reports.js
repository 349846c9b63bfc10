// The queue of users' reports, with one card for each reported message, account or room.

/** @import { Report, View } from "./types.d.ts" */
import { call, describe, isNotFound } from "./api.js";
import { accountStatus, ban, eraseRecent, unban } from "./ban.js";
import { action, domainFields, domainLabel } from "./dialogs.js";
import { actions, badge, card, element, errorNote, fact, hashOf, isolated } from "./dom.js";
import { claimsView, fileView, quote, verifiedView } from "./evidence.js";
import { time, words } from "./format.js";
import { linkTo, namedAccount, namedRoom, paged, search, subjectOf } from "./lists.js";
import { closeRoom, reopenRoom } from "./room.js";

/** @typedef {[Report, ...Report[]]} Group The reports about one subject, oldest first. */

/** A card makes up to five requests at a time, and the node serves 64. */
const CARDS_PER_PAGE = 10;
const REPORTERS_PER_PAGE = 5;
/** The number of reports that are loaded and grouped together. */
const BATCH_SIZE = 1000;
/** The sender of the backend's messages. No account has this ID. */
const BACKEND = "|system";

/** @param {Report} report */
function subjectKey({ domain, account, accountDeleted, room, reporter, message }) {
  // Each conversation numbers its own messages.
  const place = message && [room ?? reporter, message.mid, message.sentAtUnixMillis];
  return JSON.stringify([domain, account, accountDeleted, room, place]);
}

/** @type {(filter: Record<string, string | undefined>, after?: string | null) => Promise<{ groups: Group[], next?: string | null }>} */
async function loadGroups(filter, after) {
  /** @type {Map<string, Group>} */
  const groups = new Map();
  let [next, count] = [after, 0];
  do {
    const page = await call("GET /reports", { ...filter, after: next, limit: 100 });
    for (const report of page.reports) {
      const group = groups.get(subjectKey(report));
      if (group) group.push(report);
      else groups.set(subjectKey(report), [report]);
    }
    count += page.reports.length;
    next = page.next;
  } while (next && count < BATCH_SIZE);
  return { groups: [...groups.values()], next };
}

/** @param {Report} report */
function deleteMessage({ message, room, reporter, account }) {
  if (!message) return "";
  const change = {
    title: "Delete the reported message?",
    warning: "It is erased for all its readers, with its attachment. This cannot be undone.",
    done: "The message is deleted.",
  };
  const number = message.mid;
  return room
    ? action("Delete message", "DELETE /rooms/{room}/history/{number}", { ...change, ids: { room, number } })
    : action("Delete message", "DELETE /accounts/{account}/history/{peer}/{number}", {
        ...change,
        warning: `${change.warning} It had only one recipient, so its author may guess who reported it.`,
        ids: { account: reporter, peer: account, number },
      });
}

/** @type {(group: Group, label: string, outcome: string) => HTMLElement | ""} */
function resolve(group, label, outcome) {
  const route = "PUT /reports/{report}/resolution";
  const [{ id, accountDeleted, message }, ...others] = group;
  const fileWarning = message?.attachment ? "The copy of the file is deleted. Download it first if you need it." : "";
  return action(label, route, {
    ids: { report: id },
    title: `Mark ${others.length > 0 ? `these ${group.length} reports` : "this report"} as ${outcome}`,
    fields: [{ name: "note", label: "Note (optional)", hint: "Only administrators see it." }],
    subject: accountDeleted ? "The account is deleted, so this erases the evidence." : fileWarning,
    body: ({ note }) => ({ outcome, note }),
    after: async ({ note }) => {
      for (const other of others) {
        await call(route, { report: other.id }, { body: { outcome, note } }).catch((error) => {
          if (!isNotFound(error)) throw error;
        });
      }
    },
    done: others.length > 0 ? "The reports are resolved." : "The report is resolved.",
  });
}

/** @param {NonNullable<Report["resolution"]>} resolution */
const resolutionView = ({ outcome, by, atUnixMillis, note }) =>
  element("p", "", badge(words(outcome), "good"), ` by ${by}, ${time(atUnixMillis)}. `, isolated(note ?? ""));

/** @type {(report: string, earlier: NonNullable<Report["resolution"]>) => HTMLElement | ""} */
const changeDecision = (report, { outcome, by, note }) =>
  action("Change decision", "PUT /reports/{report}/resolution", {
    ids: { report },
    title: "Change the decision about this report?",
    warning: `This replaces the decision and the note of ${by}.`,
    fields: [
      {
        name: "outcome",
        label: "Outcome",
        value: outcome,
        options: [
          ["actioned", "Actioned"],
          ["dismissed", "Dismissed"],
        ],
      },
      { name: "note", label: "Note (optional)", value: note ?? "", hint: "Only administrators see it." },
    ],
    body: (values) => ({ ...values, replace: true }),
    done: "The decision is changed.",
  });

/** @param {Report} report */
async function reporterView({ id, reporter, reason, createdAtUnixMillis, message, comment, resolution }) {
  const facts = [
    fact("Reporter", linkTo("accounts", await namedAccount(reporter))),
    fact("Reason", reason),
    fact("Reported", time(createdAtUnixMillis)),
  ];
  return element(
    "div",
    "stack reporter",
    element("dl", "facts", ...facts),
    ...(message ? claimsView(message) : []),
    comment ? quote("Reporter's comment", comment) : "",
    ...(resolution ? [resolutionView(resolution), actions(changeDecision(id, resolution))] : []),
  );
}

/** @param {Group} group */
function reportersView(group) {
  const list = element("div", "stack");
  /** @type {import("./lists.js").Load<HTMLElement>} */
  const load = async (start = "0") => {
    const end = Number(start) + REPORTERS_PER_PAGE;
    const views = await Promise.all(group.slice(Number(start), end).map(reporterView));
    return [views, end < group.length ? String(end) : null];
  };
  return paged(list, "", load, (one) => list.append(one));
}

/**
 * Returns whether a group's message is deleted, and the view of its file. Any of the reports may have the only copy.
 * @param {Group} group
 */
async function messageState(group) {
  /** @type {{ isDeleted: boolean, view: HTMLElement | "" }} */
  const state = { isDeleted: false, view: "" };
  try {
    for (const { id, message, resolution } of group) {
      if (!message) break;
      const { exists, file } = await call("GET /reports/{report}/message", { report: id });
      state.isDeleted = !exists;
      if (resolution || !message.attachment || message.encrypted) break;
      state.view = file ? fileView(id, file) : element("p", "muted", "The file is deleted, and no copy was made.");
      if (file?.kept) break;
    }
  } catch (error) {
    state.view = errorNote(describe(error));
  }
  return state;
}

/**
 * A deleted account is not looked up, because its ID may have a new owner.
 * @param {Report} report
 */
async function accountState({ account, accountName, accountDeleted }) {
  if (!account || account === BACKEND) return undefined;
  const deleted = { id: account, name: accountName ?? account, exists: false, bannedUntil: undefined };
  if (accountDeleted) return deleted;
  const named = await namedAccount(account);
  if (!named.exists) return deleted;
  const state = await call("GET /accounts/{account}", { account }).catch(() => undefined);
  return { ...named, bannedUntil: state?.blockedUntilUnixMillis };
}

/** @type {(term: string, reported: (string | null)[], present?: string) => HTMLElement[]} */
const earlierNames = (term, reported, present) =>
  [...new Set(reported)].flatMap((name) => (name && name !== present ? fact(term, isolated(name)) : []));

/** @param {Group} group */
async function subjectCard(group) {
  const [first] = group;
  const { kind, domain, message, resolution } = first;
  const [account, room, isClosed, state] = await Promise.all([
    accountState(first),
    first.room ? namedRoom(first.room) : undefined,
    kind === "room" &&
      call("GET /rooms/{room}", { room: first.room }).then(
        ({ closed }) => closed,
        () => false,
      ),
    messageState(group),
  ]);
  const facts = element(
    "dl",
    "facts",
    first.account === BACKEND ? fact("Author", "The backend", "Members may see it under an account's name.") : "",
    account ? fact(message ? "Author" : "Account", linkTo("accounts", account)) : "",
    ...earlierNames(
      "Name when reported",
      group.map((one) => one.accountName),
      account?.name,
    ),
    room ? fact("Room", linkTo("rooms", room)) : "",
    ...earlierNames(
      "Topic when reported",
      group.map((one) => one.roomTopic),
      room?.name,
    ),
    domain ? fact(domainLabel(), domain) : "",
  );
  const badges = [
    group.length > 1 ? badge(`${group.length} reports`, "busy") : "",
    state.isDeleted ? badge("Message deleted", "good") : "",
    isClosed ? badge("Room closed", "good") : "",
    account?.exists === false ? badge("Account deleted", "good") : "",
    account?.bannedUntil ? accountStatus(account.bannedUntil) : "",
  ];
  const buttons = actions(
    state.isDeleted ? "" : deleteMessage(first),
    account?.exists ? (account.bannedUntil ? eraseRecent : ban)(account) : "",
    account?.bannedUntil ? unban(account) : "",
    kind === "room" && room?.exists ? (isClosed ? reopenRoom : closeRoom)(room.id, subjectOf(room)) : "",
    resolve(group, "Resolve", "actioned"),
    resolve(group, "Dismiss", "dismissed"),
  );
  // Reports from before and after an edit have different versions.
  const views = group.flatMap((one) => (one.message ? verifiedView(one.message) : []));
  const versions = new Map(views.map((view) => [view.textContent, view])).values();
  const title = `Reported ${kind}: ${[...new Set(group.map((one) => one.reason))].join(", ")}`;
  return card(title, badges, facts, ...versions, state.view, await reportersView(group), resolution ? "" : buttons);
}

/** @type {(filter: Record<string, string | undefined>, empty: string) => Promise<HTMLElement>} */
function cardList(filter, empty) {
  const cards = element("div", "stack");
  /** @type {Awaited<ReturnType<typeof loadGroups>>} */
  let batch = { groups: [] };
  /** @type {import("./lists.js").Load<HTMLElement>} */
  const load = async () => {
    if (batch.groups.length === 0) batch = await loadGroups(filter, batch.next);
    const page = await Promise.all(batch.groups.splice(0, CARDS_PER_PAGE).map(subjectCard));
    return [page, batch.groups.length > 0 ? "loaded" : batch.next];
  };
  return paged(cards, empty, load, (one) => cards.append(one));
}

/**
 * Returns the part of an account's page that lists the reports about it.
 * @param {string} account
 */
export async function reportsAbout(account) {
  const open = await cardList({ account }, "There are no open reports about it.");
  const resolved = await cardList({ account, state: "resolved" }, "There are no resolved reports about it.");
  return [card("Reports", [], open, resolved)];
}

/** @type {View} */
export async function reportsView({ domain, state = "open" }) {
  const filter = search(
    "Show",
    [
      {
        name: "state",
        label: "State",
        value: state,
        options: [
          ["open", "Open"],
          ["resolved", "Resolved"],
        ],
      },
      ...domainFields(domain),
    ],
    async (values) => hashOf("reports", values),
  );
  const list = await cardList({ state, domain }, `There are no ${state} reports.`);
  return [card("Reports", [element("small", "", "Oldest first")], filter), list];
}
