// Shows files before they are sent.

import { fileLabel, PICTURE, PICTURE_PIXELS_MAX } from "./attachment_view.js";
import { showForm } from "./dialogs.js";
import { element, isShowable } from "./dom.js";
import { fileSize } from "./format.js";
import { t } from "./i18n.js";
import { withoutLocation } from "./photos.js";

const FILES_MAX = 20;

/**
 * @param {File[]} chosen
 * @param {(caption: string | undefined, file: File) => void} send The first file gets the caption.
 */
export async function previewFiles(chosen, send) {
  if (chosen.length > FILES_MAX) throw new Error(t`Choose at most ${FILES_MAX} files at a time.`);
  /** @type {File[]} */
  const files = [];
  /** @type {string[]} */
  const urls = [];
  const list = element("ul", { className: "previews" });
  // In turn, because a decoded photo takes tens of megabytes.
  for (const each of chosen) {
    const { file, mayLocate } = await withoutLocation(each);
    const row = element("li", {}, fileLabel(file.name, fileSize(file.size)));
    if (PICTURE.test(file.type)) {
      const src = URL.createObjectURL(file);
      urls.push(src);
      if (await isShowable(src, PICTURE_PIXELS_MAX)) row.prepend(element("img", { src, alt: "" }));
    }
    if (mayLocate) row.append(element("p", { className: "error" }, t`This file may show where it was recorded.`));
    files.push(file);
    list.append(row);
  }
  const title = files.length === 1 ? t`Send a file` : t`Send ${files.length} files`;
  const fields = [{ name: "caption", label: t`Caption (optional)`, optional: true, maxLength: 4000 }];
  await showForm({ title, label: t`Send`, content: [list], fields }, async (value) => {
    for (const [index, file] of files.entries()) send((index === 0 && value("caption")) || undefined, file);
  });
  for (const url of urls) URL.revokeObjectURL(url);
}
