// The queue of users' reports.

/** @import { Report, ReportedMessage, View } from "./types.d.ts" */
import { ban } from "./account.js";
import { call } from "./api.js";
import { action, domainFields, domainLabel } from "./dialogs.js";
import { actions, badge, card, element, fact, hashOf, isolated } from "./dom.js";
import { time, words } from "./format.js";
import { linkTo, namedAccount, namedRoom, paged, search, subjectOf } from "./lists.js";
import { closeRoom } from "./room.js";

/** A report needs up to three requests for names. */
const PAGE_SIZE = 10;

/** @type {(caption: string, text: string) => HTMLElement} */
const quote = (caption, text) =>
  element("div", "", element("small", "", caption), text && element("blockquote", "quote", text));

/** @param {ReportedMessage} message */
function evidence({ text, sentAtUnixMillis, truncated, encrypted, verified, attachment }) {
  const notes = [
    `${encrypted ? "Encrypted message" : "Message"} of ${time(sentAtUnixMillis)}`,
    attachment && "with an attachment",
    truncated && "shortened",
    !text && (encrypted ? "no text disclosed" : "no text"),
  ];
  const caveat = element(
    "p",
    "",
    badge("Unverified", "bad"),
    " The reporter supplied this text. The server cannot check it.",
  );
  return [quote(notes.filter(Boolean).join(" · "), text ?? ""), text && !verified ? caveat : ""];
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

/** @type {(report: string, label: string, outcome: string) => HTMLElement | ""} */
const resolve = (report, label, outcome) =>
  action(label, "PUT /reports/{report}/resolution", {
    ids: { report },
    title: `Mark this report as ${outcome}`,
    fields: [{ name: "note", label: "Note (optional)", hint: "Only administrators see it." }],
    body: ({ note }) => ({ outcome, note }),
    done: "The report is resolved.",
  });

/** @param {NonNullable<Report["resolution"]>} resolution */
const resolutionView = ({ outcome, by, atUnixMillis, note }) =>
  element("p", "", badge(words(outcome), "good"), ` by ${by}, ${time(atUnixMillis)}. `, isolated(note ?? ""));

/** @param {Report} report */
async function reportCard(report) {
  const { id, kind, reason, domain, comment, message, resolution } = report;
  const [reporter, account, room] = await Promise.all([
    namedAccount(report.reporter),
    report.account ? namedAccount(report.account) : undefined,
    report.room ? namedRoom(report.room) : undefined,
  ]);
  const facts = element(
    "dl",
    "facts",
    account ? fact(message ? "Author" : "Account", linkTo("accounts", account)) : "",
    room ? fact("Room", linkTo("rooms", room)) : "",
    fact("Reporter", linkTo("accounts", reporter)),
    domain ? fact(domainLabel(), domain) : "",
  );
  const buttons = actions(
    deleteMessage(report),
    account?.exists ? ban(account) : "",
    kind === "room" && room?.exists ? closeRoom(room.id, subjectOf(room)) : "",
    resolve(id, "Resolve", "actioned"),
    resolve(id, "Dismiss", "dismissed"),
  );
  return card(
    `Reported ${kind}: ${reason}`,
    [element("small", "", time(report.createdAtUnixMillis))],
    facts,
    ...(message ? evidence(message) : []),
    comment ? quote("Reporter's comment", comment) : "",
    resolution ? resolutionView(resolution) : buttons,
  );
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
  const cards = element("div", "stack");
  const list = await paged(
    cards,
    `There are no ${state} reports.`,
    async (after) => {
      const { reports, next } = await call("GET /reports", { state, domain, after, limit: PAGE_SIZE });
      return [await Promise.all(reports.map(reportCard)), next];
    },
    (one) => cards.append(one),
  );
  return [card("Reports", [element("small", "", "Oldest first")], filter), list];
}
