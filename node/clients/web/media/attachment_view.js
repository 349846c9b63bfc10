// A message's picture, voice message, audio or file.

import "../shared/styles.js";
import { showDialog } from "../shared/dialogs.js";
import { button, element, icon, isShowable, saveFile, toast, watchIdle } from "../shared/dom.js";
import { attempt } from "../shared/errors.js";
import { fileSize } from "../shared/format.js";
import { t } from "../shared/i18n.js";
import { clip, LABEL_LENGTH_MAX } from "../shared/limits.js";
import { voicePlayer } from "./voice_player.js";

/** @import { Media } from "@timcluster/client/app" */
/** @import { Attachment, Client, Conversation } from "@timcluster/client" */

/** The picture types that the server serves inline. SVG is not one, because it can contain scripts. */
export const PICTURE = /^image\/(png|jpeg|gif|webp|avif|bmp)$/;
const AUDIO = /^audio\/(mpeg|mp4|aac|ogg|wav|webm|flac|x-m4a|x-wav)$/;
/** Larger voice messages, and larger pictures without a thumbnail, are shown as files. */
const INLINE_BYTES_MAX = 10_000_000;
const THUMBNAIL_PIXELS_MAX = 1024 * 1024;
export const PICTURE_PIXELS_MAX = 52_000_000;
/** A picture stays visible after its URL is revoked. */
const BLOB_URL_MS = 60_000;
/** A player reads its URL for as long as it exists. */
const players = new FinalizationRegistry((/** @type {string} */ url) => URL.revokeObjectURL(url));

/** @param {Blob} blob */
function temporary(blob) {
  const url = URL.createObjectURL(blob);
  setTimeout(() => URL.revokeObjectURL(url), BLOB_URL_MS);
  return { url };
}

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
 * @param {Media} media
 */
export function attachmentView(client, conversation, mid, { name: fullName, mediaType, size, key }, media) {
  // The server cannot limit an encrypted name.
  const name = clip(fullName, LABEL_LENGTH_MAX);
  const read = async () => new Blob([await client.download(conversation, mid)], { type: mediaType });
  /** Each use requests a new URL, because they expire. */
  const locate = async () => (key ? temporary(await read()) : client.downloadUrl(conversation, mid));
  async function download() {
    if (key) return saveFile(await read(), name);
    element("a", { href: (await locate()).url, download: name, target: "_blank", rel: "noopener" }).click();
  }
  const file = button(fileLabel(name, fileSize(size)), () => attempt(download()), { className: "download" });
  if (AUDIO.test(mediaType) && media.voiceMillis && size <= INLINE_BYTES_MAX) {
    return voicePlayer(media.voiceMillis / 1000, async (player) => {
      player.src = URL.createObjectURL(await read());
      players.register(player, player.src);
    });
  }
  if (AUDIO.test(mediaType)) {
    const source = async () => (key ? URL.createObjectURL(await read()) : (await locate()).url);
    return element("div", { className: "audio" }, file, audioPlayer(name, source));
  }
  const small = media.thumbnail && new Blob([media.thumbnail.bytes.slice()], { type: media.thumbnail.mediaType });
  if (!PICTURE.test(mediaType) || (size > INLINE_BYTES_MAX && !small)) return file;

  const fallBack = () => picture.replaceWith(file);
  const image = element("img", { alt: name, onerror: fallBack });
  async function enlarge() {
    const { url } = await locate();
    // A thumbnail proves nothing about the file.
    if (!(await isShowable(url, PICTURE_PIXELS_MAX))) fallBack();
    else if (picture.isConnected) showPicture(url, name);
  }
  async function open() {
    if (picture.ariaBusy) return;
    picture.ariaBusy = "true";
    await attempt(enlarge());
    picture.ariaBusy = null;
  }
  const picture = button(image, open, { className: "picture" });
  async function load() {
    const { url } = small ? temporary(small) : await locate();
    if (await isShowable(url, small ? THUMBNAIL_PIXELS_MAX : PICTURE_PIXELS_MAX)) image.src = url;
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
    const isIdle = watchIdle();
    const player = element("audio", { src: await source(), controls: true, autoplay: true, ariaLabel: name });
    players.register(player, player.src);
    // The URL may have expired. Play requests a new one.
    player.addEventListener("error", () => {
      player.replaceWith(play);
      toast(t`This file could not be played. Try again, or download it.`);
    });
    play.replaceWith(player);
    if (isIdle()) player.focus();
  }
  const play = button(icon("play"), () => attempt(start()), { className: "icon", ariaLabel: t`Play ${name}` });
  return play;
}

/**
 * @param {string} url
 * @param {string} name
 */
function showPicture(url, name) {
  const close = button(icon("close"), () => dialog.close(), { className: "icon", ariaLabel: t`Close` });
  const dialog = showDialog("viewer", name, close, element("img", { src: url, alt: name }));
  dialog.addEventListener("click", () => dialog.close());
}
