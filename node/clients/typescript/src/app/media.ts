// The fields that make an attachment a voice message, or give it a thumbnail: docs/protocols/media.md. No I/O.

import type { Content } from "../model.ts";

const [THUMBNAIL, VOICE] = ["media.thumbnail", "media.voice_millis"];
export const THUMBNAIL_BYTES_MAX = 16_384;

export interface Media {
  /** The duration of a voice message, from 1 to 9,999,999. */
  voiceMillis?: number;
  /** A JPEG, PNG or WebP picture of up to 16 KiB. It takes the place of `data`. */
  thumbnail?: { bytes: Uint8Array; mediaType: string };
}

type Carrier = Pick<Content, "data" | "extend">;

/** The sender controls these fields, so invalid ones are ignored. */
export function mediaOf({ data, extend = {} }: Carrier): Media {
  const { [THUMBNAIL]: mediaType = "", [VOICE]: millis = "" } = extend;
  const isPicture = data && data.length <= THUMBNAIL_BYTES_MAX && /^image\/(jpeg|png|webp)$/.test(mediaType);
  return {
    ...(isPicture && { thumbnail: { bytes: data, mediaType } }),
    ...(/^\d{1,7}$/.test(millis) && Number(millis) > 0 && { voiceMillis: Number(millis) }),
  };
}

export function withMedia({ data, extend, thumbnail, voiceMillis }: Carrier & Media): Carrier {
  const isVoice = voiceMillis !== undefined;
  if (isVoice) extend = { ...extend, [VOICE]: String(Math.ceil(voiceMillis)) };
  if (thumbnail) extend = { ...extend, [THUMBNAIL]: thumbnail.mediaType };
  const carrier = { data: data ?? thumbnail?.bytes, extend };
  const valid = mediaOf(carrier);
  if (isVoice && !valid.voiceMillis) throw new RangeError("voiceMillis must be from 1 to 9,999,999");
  if (thumbnail && valid.thumbnail?.bytes !== thumbnail.bytes) {
    throw new RangeError("a thumbnail must be a JPEG, PNG or WebP of up to 16 KiB, in a message without data");
  }
  return carrier;
}
