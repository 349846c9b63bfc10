// Signs in, and shows the page that the URL's fragment names.

/** @import { Routes, View } from "./types.d.ts" */
import { accountView } from "./account.js";
import { accountsView } from "./accounts.js";
import { closeSession, describe, may, openSession } from "./api.js";
import { botsView } from "./bots.js";
import { codesView } from "./codes.js";
import { button, byId, errorNote, link, setAlert, update } from "./dom.js";
import { showOverview } from "./overview.js";
import { showReportCount } from "./report_count.js";
import { reportsView } from "./reports.js";
import { roomView } from "./room.js";
import { roomsView } from "./rooms.js";
import { endSignOn, leaveForProvider, offers, returnFromProvider } from "./sign_on.js";

/** @type {{ name: string, title: string, needs: keyof Routes, list?: View, item?: View }[]} */
const PAGES = [
  { name: "overview", title: "Overview", needs: "GET /cluster" },
  { name: "accounts", title: "Accounts", needs: "GET /accounts", list: accountsView, item: accountView },
  { name: "rooms", title: "Rooms", needs: "GET /rooms", list: roomsView, item: roomView },
  { name: "bots", title: "Bots", needs: "GET /bots", list: botsView, item: accountView },
  { name: "codes", title: "Invitation codes", needs: "GET /invitation-codes", list: codesView },
  { name: "reports", title: "Reports", needs: "GET /reports", list: reportsView },
];

const tokenField = /** @type {HTMLInputElement} */ (byId("token"));
/** The lifetime of the current page. A response for an earlier one is dropped. */
let shown = new AbortController();
/** The token of the current sign-on at a provider. @type {string | undefined} */
let signedOn;

function leavePage() {
  shown.abort();
  shown = new AbortController();
  for (const dialog of document.querySelectorAll("dialog")) dialog.remove();
  return shown.signal;
}

async function showPage() {
  const [name, query] = location.hash.slice(1).split("?");
  const pages = PAGES.filter(({ needs }) => may(needs));
  const page = pages.find((one) => one.name === name) ?? pages[0];
  if (!page) return;
  const signal = leavePage();
  setAlert("");
  update(
    "pages",
    pages.map((one) => Object.assign(link(`#${one.name}`, one.title), { ariaCurrent: one === page ? "page" : null })),
  );
  showReportCount(signal);
  const parameters = Object.fromEntries(new URLSearchParams(query));
  const view = (parameters.id && page.item) || page.list;
  if (!view) showOverview(signal);
  const container = byId("page");
  Object.assign(container, { inert: true, ariaBusy: "true" });
  const content = await view?.(parameters).catch((error) => [errorNote(describe(error))]);
  if (signal.aborted) return;
  Object.assign(container, { inert: false, ariaBusy: null }).replaceChildren(...(content ?? []));
  container.focus({ preventScroll: true });
}

/** @param {boolean} isSignedIn */
function showControls(isSignedIn) {
  byId("sign-in").hidden = isSignedIn;
  byId("sign-out").hidden = !isSignedIn;
}

/** @param {string} reason */
function signOut(reason) {
  signedOn = undefined;
  closeSession();
  leavePage();
  for (const container of document.querySelectorAll("[data-live]")) container.replaceChildren();
  setAlert(reason);
  showControls(false);
  tokenField.focus();
}

/** @param {string} token */
async function signIn(token) {
  if (!/^[!-~]+$/.test(token)) throw new Error("A token has only ASCII characters and no spaces. Copy it again.");
  const { name, role, tenant } = await openSession(token, (reason) => signOut(`Signed out. ${reason}`));
  const scope = tenant === null ? "" : ` · tenant ${tenant || "(default)"}`;
  byId("caller").textContent = `${name} · role ${role}${scope}`;
  showControls(true);
  showPage();
}

/** @param {unknown} error */
const failSignIn = (error) => signOut(`Sign-in failed. ${describe(error)}`);

async function showProviders() {
  const buttons = (await offers()).map((offer) => {
    const name = (offer.label || offer.id) + (offer.tenant && ` (${offer.tenant})`);
    return button(`Sign in with ${name}`, () => leaveForProvider(offer).catch(failSignIn));
  });
  Object.assign(byId("providers"), { hidden: buttons.length === 0 }).replaceChildren(...buttons);
}

async function resumeSignOn() {
  signedOn = await returnFromProvider();
  if (signedOn) await signIn(signedOn);
}

byId("sign-in").addEventListener("submit", (event) => {
  event.preventDefault();
  signIn(tokenField.value.trim()).catch(failSignIn);
  tokenField.value = "";
});
byId("sign-out").addEventListener("click", () => {
  if (signedOn) endSignOn(signedOn).catch((error) => setAlert(`The sign-on could not be ended. ${describe(error)}`));
  signOut("");
});
// Reloading the tab would lose the token, so the current page's link refreshes it.
byId("pages").addEventListener("click", ({ target }) => {
  if (target instanceof HTMLAnchorElement && target.hash === location.hash) showPage();
});
addEventListener("hashchange", showPage);
byId("not-started").remove();
signOut("");
// Tokens work without the providers.
showProviders().catch(() => {});
resumeSignOn().catch(failSignIn);
