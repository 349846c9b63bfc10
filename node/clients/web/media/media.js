// The fields that make an attachment a voice message, or give it a thumbnail. See docs/clients/media.md. No DOM.

/** @import { Content } from "@timcluster/client" */

/** @typedef {Pick<Content, "data" | "extend">} Media */

const [THUMBNAIL, VOICE] = ["media.thumbnail", "media.voice_millis"];
export const THUMBNAIL_BYTES_MAX = 16_384;

/** @param {Blob} picture @returns {Promise<Media>} */
export const withThumbnail = async (picture) => ({
  data: new Uint8Array(await picture.arrayBuffer()),
  extend: { [THUMBNAIL]: picture.type },
});

/** @param {number} millis @returns {Media} */
export const asVoice = (millis) => ({ extend: { [VOICE]: String(Math.max(1, Math.round(millis))) } });

/** The sender controls these fields, so invalid ones are ignored. @param {Media} message */
export function thumbnailOf({ data, extend }) {
  const type = extend?.[THUMBNAIL] ?? "";
  const isValid = data && data.length <= THUMBNAIL_BYTES_MAX && /^image\/(jpeg|png|webp)$/.test(type);
  return isValid ? new Blob([data.slice()], { type }) : undefined;
}

/** Returns 0 unless it is a voice message. @param {Media} message */
export const voiceMillisOf = ({ extend }) => Number(/^\d{1,7}$/.exec(extend?.[VOICE] ?? "")?.[0] ?? 0);

/** @param {number} seconds */
export const duration = (seconds) => `${Math.floor(seconds / 60)}:${String(Math.floor(seconds % 60)).padStart(2, "0")}`;
