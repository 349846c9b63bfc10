// A message's picture, audio or file.

import { showPicture } from "./dialogs.js";
import { button, element, icon, isShowable, saveFile, toast } from "./dom.js";
import { attempt } from "./errors.js";
import { fileSize } from "./format.js";
import { t } from "./i18n.js";
import { clip, LABEL_LENGTH_MAX } from "./limits.js";

/** @import { Attachment, Client, Conversation } from "./sdk/index.js" */

/** The picture types that the server serves inline. SVG is not one, because it can contain scripts. */
export const PICTURE = /^image\/(png|jpeg|gif|webp|avif|bmp)$/;
const AUDIO = /^audio\/(mpeg|mp4|aac|ogg|wav|webm|flac|x-m4a|x-wav)$/;
/** Larger pictures are shown as files, so that opening a conversation stays cheap. */
const PICTURE_BYTES_MAX = 10_000_000;
export const PICTURE_PIXELS_MAX = 52_000_000;
/** A picture stays visible after its URL is revoked. */
const DECRYPTED_URL_MS = 60_000;
/** A player reads its URL for as long as it exists. */
const players = new FinalizationRegistry((/** @type {string} */ url) => URL.revokeObjectURL(url));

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
export function attachmentView(client, conversation, mid, { name: fullName, mediaType, size, key }) {
  // The server cannot limit an encrypted name.
  const name = clip(fullName, LABEL_LENGTH_MAX);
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
  if (AUDIO.test(mediaType)) {
    const source = async () => (key ? URL.createObjectURL(await decrypt()) : (await locate()).url);
    return element("div", { className: "audio" }, file, audioPlayer(name, source));
  }
  if (!PICTURE.test(mediaType) || size > PICTURE_BYTES_MAX) return file;

  const fallBack = () => picture.replaceWith(file);
  const image = element("img", { alt: name, onerror: fallBack });
  const enlarge = () => attempt(locate().then(({ url }) => showPicture(url, name)));
  const picture = button(image, enlarge, { className: "picture" });
  async function load() {
    const { url } = await locate();
    if (await isShowable(url, PICTURE_PIXELS_MAX)) image.src = url;
    else fallBack();
  }
  const observer = new IntersectionObserver((entries) => {
    if (!entries.some(({ isIntersecting }) => isIntersecting)) return;
    observer.disconnect();
    load().catch(fallBack);
  });
  observer.observe(picture);
  return picture;
}

/** Nothing is downloaded before the user presses Play. @param {string} name @param {() => Promise<string>} source */
function audioPlayer(name, source) {
  async function start() {
    const player = element("audio", { src: await source(), controls: true, autoplay: true, ariaLabel: name });
    players.register(player, player.src);
    // The URL may have expired. Play requests a new one.
    player.addEventListener("error", () => {
      player.replaceWith(play);
      toast(t`This file could not be played. Try again, or download it.`);
    });
    play.replaceWith(player);
    player.focus();
  }
  const play = button(icon("play"), () => attempt(start()), { className: "icon", ariaLabel: t`Play ${name}` });
  return play;
}
