// What the page shows of calls while there is none: the button in the title bar, and the records in chats.

import { showMenu } from "../shared/dialogs.js";
import { button, byId } from "../shared/dom.js";
import { attempt } from "../shared/errors.js";
import { callRecords } from "../shared/format.js";
import { t } from "../shared/i18n.js";
import { selected } from "../shared/navigation.js";
import { calls } from "../on_demand.js";
// biome-ignore lint/style/noRestrictedImports: the bundle omits them from the index
import { callRecord, formatDuration } from "../../typescript/src/call_signals.ts";
import { about } from "../shared/server.js";
import { savedCall } from "../shared/storage.js";
import { isLocal } from "../conversations/summaries.js";

/** @import { Chat } from "../chat.js" */

const SVG = "http://www.w3.org/2000/svg";
export const PHONE = "M5 4h4l2 5-2.5 1.5a11 11 0 0 0 5 5L15 13l5 2v4a2 2 0 0 1-2 2A16 16 0 0 1 3 6a2 2 0 0 1 2-2";

/** @type {Record<string, string | undefined>} */
export const OUTCOMES = { missed: t`Missed`, declined: t`Declined`, busy: t`Busy`, failed: t`Not connected` };

/** @param {boolean} video */
export const callName = (video) => (video ? t`Video call` : t`Voice call`);

/** An icon that is not in index.html. @param {string} shape */
export function drawing(shape) {
  const [svg, path] = [document.createElementNS(SVG, "svg"), document.createElementNS(SVG, "path")];
  svg.ariaHidden = "true";
  path.setAttribute("d", shape);
  svg.setAttribute("viewBox", "0 0 24 24");
  svg.append(path);
  return svg;
}

callRecords.text = (message) => {
  const record = callRecord(message);
  if (!record) return undefined;
  const { video, outcome = "", seconds = 0 } = record;
  const detail = outcome === "completed" ? formatDuration(seconds) : OUTCOMES[outcome];
  return detail ? `${callName(video)} · ${detail}` : callName(video);
};

/** @param {Chat} chat @param {AbortSignal} signal */
export function callButton(chat, signal) {
  /** Returns the open chat's account, if this one may write to it and it is not a bot. */
  function peer() {
    const { account } = selected() ?? {};
    if (!account || account === chat.me || isLocal(account) || chat.people.profile(account)?.bot) return undefined;
    const { contact } = chat.summary({ account });
    return contact === "friend" || (about.nonFriendMessages && contact !== "blocked") ? account : undefined;
  }
  function choose() {
    const account = peer();
    if (!account) return;
    const start = (/** @type {boolean} */ video) => attempt(calls(chat).then((view) => view.start(account, video)));
    showMenu(
      node,
      [false, true].map((video) => ({ label: callName(video), run: () => start(video) })),
    );
  }
  const node = button(drawing(PHONE), choose, { className: "icon", ariaLabel: t`Call`, ariaHasPopup: "dialog" });
  node.style.marginRight = "-0.5rem";
  const draw = () => {
    node.hidden = !peer() || chat.inCall;
  };
  draw();
  byId("search").before(node);
  chat.watchers.add(draw);
  addEventListener("hashchange", draw, { signal });
  signal.addEventListener("abort", () => chat.watchers.delete(draw));
  if (savedCall(chat.me).get()) attempt(calls(chat));
  chat.changed();
}
