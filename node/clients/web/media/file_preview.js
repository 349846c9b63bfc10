// Shows files before they are sent.

import { fileLabel, PICTURE, PICTURE_PIXELS_MAX } from "./attachment_view.js";
import { showForm } from "../shared/form_dialog.js";
import { element, isShowable } from "../shared/dom.js";
import { fileSize } from "../shared/format.js";
import { prepareUploads } from "./lazy_uploads.ts";
import { t } from "../shared/i18n.js";
import { THUMBNAIL_BYTES_MAX } from "@timcluster/client/app";
import { awaitedForMentions } from "../text/mentions.js";
import { thumbnail, withoutLocation } from "./photos.js";

/** @import { Media } from "@timcluster/client/app" */
/** @import { Conversation } from "@timcluster/client" */

const FILES_MAX = 20;

/**
 * @param {File[]} chosen
 * @param {Conversation} conversation
 * @param {(caption: string | undefined, file: File, media?: Media) => void} send The first file gets the caption.
 */
export async function previewFiles(chosen, conversation, send) {
  prepareUploads();
  if (chosen.length > FILES_MAX) throw new Error(t`Choose at most ${FILES_MAX} files at a time.`);
  /** @type {{file: File, media?: Media}[]} */
  const files = [];
  /** @type {string[]} */
  const urls = [];
  const list = element("ul", { className: "previews" });
  // In turn, because a decoded photo takes tens of megabytes.
  for (const each of chosen) {
    const { file, mayLocate } = await withoutLocation(each);
    const row = element("li", {}, fileLabel(file.name, fileSize(file.size)));
    /** @type {Blob | undefined} */
    let small;
    if (PICTURE.test(file.type)) {
      const src = URL.createObjectURL(file);
      urls.push(src);
      if (await isShowable(src, PICTURE_PIXELS_MAX)) {
        row.prepend(element("img", { src, alt: "" }));
        // A GIF is sent for its animation.
        if (file.type !== "image/gif") small = await thumbnail(file, THUMBNAIL_BYTES_MAX);
      }
    }
    if (mayLocate) row.append(element("p", { className: "error" }, t`This file may show where it was recorded.`));
    const picture = small && { bytes: new Uint8Array(await small.arrayBuffer()), mediaType: small.type };
    files.push({ file, media: { thumbnail: picture } });
    list.append(row);
  }
  const title = files.length === 1 ? t`Send a file` : t`Send ${files.length} files`;
  const fields = [{ name: "caption", label: t`Caption (optional)`, optional: true, maxLength: 4000 }];
  await showForm({ title, label: t`Send`, content: [list], fields }, async (value) => {
    await awaitedForMentions(value("caption"), conversation);
    // The user has cancelled meanwhile.
    if (!list.isConnected) return;
    for (const [index, { file, media }] of files.entries()) {
      send((index === 0 && value("caption")) || undefined, file, media);
    }
  });
  for (const url of urls) URL.revokeObjectURL(url);
}
