// A message's picture or file.

import { showPicture } from "./dialogs.js";
import { button, element, icon, saveFile } from "./dom.js";
import { attempt } from "./errors.js";
import { fileSize } from "./format.js";

/** @import { Attachment, Client, Conversation } from "./sdk/index.js" */

/** The picture types that the server serves inline. SVG is not one, because it can contain scripts. */
const PICTURE = /^image\/(png|jpeg|gif|webp|avif|bmp)$/;
/** Larger pictures are shown as files, so that opening a conversation stays cheap. */
const PICTURE_BYTES_MAX = 10_000_000;
/** A picture stays visible after its URL is revoked. */
const DECRYPTED_URL_MS = 60_000;

/**
 * @param {string} name
 * @param {string} detail
 */
export function fileLabel(name, detail) {
  const titles = element("span", { className: "titles" }, element("strong", { dir: "ltr" }, name));
  titles.append(element("span", {}, detail));
  return element("span", { className: "file" }, icon("file"), titles);
}

/**
 * @param {Client} client
 * @param {Conversation} conversation
 * @param {number} mid
 * @param {Attachment} attachment
 */
export function attachmentView(client, conversation, mid, { name, mediaType, size, key }) {
  const decrypt = async () => new Blob([await client.download(conversation, mid)], { type: mediaType });
  /** Each use requests a new URL, because they expire. */
  async function locate() {
    if (!key) return client.downloadUrl(conversation, mid);
    const url = URL.createObjectURL(await decrypt());
    setTimeout(() => URL.revokeObjectURL(url), DECRYPTED_URL_MS);
    return { url };
  }
  async function download() {
    if (key) return saveFile(await decrypt(), name);
    element("a", { href: (await locate()).url, download: name, target: "_blank", rel: "noopener" }).click();
  }
  const file = button(fileLabel(name, fileSize(size)), () => attempt(download()), { className: "download" });
  if (!PICTURE.test(mediaType) || size > PICTURE_BYTES_MAX) return file;

  const fallBack = () => picture.replaceWith(file);
  const image = element("img", { alt: name, onerror: fallBack });
  const enlarge = () => attempt(locate().then(({ url }) => showPicture(url, name)));
  const picture = button(image, enlarge, { className: "picture" });
  const observer = new IntersectionObserver((entries) => {
    if (!entries.some(({ isIntersecting }) => isIntersecting)) return;
    observer.disconnect();
    locate().then(({ url }) => image.setAttribute("src", url), fallBack);
  });
  observer.observe(picture);
  return picture;
}
