// A reported message and its file.

/** @import { ReportedFile, ReportedMessage } from "./types.d.ts" */
import { call, describe } from "./api.js";
import { actions, badge, button, element, errorNote, isolated, saveAs, temporaryUrl } from "./dom.js";
import { size, time } from "./format.js";

/** Other types, such as SVG, could run a script in the console's origin if they were opened in a tab. */
const PICTURES = ["image/png", "image/jpeg", "image/gif", "image/webp", "image/avif"];
const DOWNLOAD_TIMEOUT_MS = 600_000;

/** @type {(caption: string, text: string) => HTMLElement} */
export const quote = (caption, text) =>
  element("div", "", element("small", "", caption), text && element("blockquote", "quote", text));

/** @type {(caption: string, text: string) => HTMLElement} */
function claim(caption, text) {
  const caveat = " The reporter supplied this text. The server cannot check it.";
  return element("div", "stack", quote(caption, text), element("p", "", badge("Unverified", "bad"), caveat));
}

/**
 * Shows what the server itself has seen of a message.
 * @param {ReportedMessage} message
 */
export function verifiedView(message) {
  const { text, encrypted, editedAtUnixMillis, deletedBeforeReport } = message;
  const notes = [
    `${encrypted ? "Encrypted message" : "Message"} of ${time(message.sentAtUnixMillis)}`,
    editedAtUnixMillis && `edited ${time(editedAtUnixMillis)}`,
    deletedBeforeReport && "deleted before it was reported",
    message.attachment && (encrypted ? "with a file that the server cannot decrypt" : "with a file"),
    message.truncated && "shortened",
    !text && !encrypted && !deletedBeforeReport && "no text",
  ];
  return quote(notes.filter(Boolean).join(" · "), (message.verified && text) || "");
}

/**
 * Shows the texts that one reporter has supplied.
 * @param {ReportedMessage} message
 */
export const claimsView = ({ text, verified, seenText, deletedBeforeReport }) => [
  text && !verified ? claim("Disclosed text", text) : "",
  seenText ? claim(`Text before the ${deletedBeforeReport ? "deletion" : "edit"}`, seenText) : "",
];

/**
 * A file is loaded only on request, because it may be disturbing and each read is audited.
 * @type {(report: string, file: ReportedFile) => HTMLElement}
 */
export function fileView(report, file) {
  const output = actions();
  /** @type {(label: string, type: string, use: (url: string) => unknown) => HTMLElement} */
  function loader(label, type, use) {
    const control = button(label, async () => {
      control.disabled = true;
      try {
        const content = await call("GET /reports/{report}/file", { report }, { timeoutMs: DOWNLOAD_TIMEOUT_MS });
        await use(temporaryUrl(new Blob([content], { type })));
      } catch (error) {
        output.replaceChildren(errorNote(describe(error)));
      }
      control.disabled = false;
    });
    return control;
  }
  /** @param {string} src */
  async function show(src) {
    const picture = Object.assign(element("img", "picture"), { src, alt: "Reported picture" });
    await picture.decode();
    output.replaceChildren(picture);
  }
  const buttons = actions(
    element("span", "", isolated(file.name), ` · ${size(file.size)}`),
    PICTURES.includes(file.mediaType) ? loader("Show picture", file.mediaType, show) : "",
    loader("Download", "application/octet-stream", (url) => saveAs(url, file.name)),
  );
  const warning = element("p", "", badge("No copy", "bad"), " This file is lost when its message is deleted.");
  return element("div", "stack", buttons, file.kept ? "" : warning, output);
}
