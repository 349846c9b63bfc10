// Redraws pictures, which leaves their metadata behind.

const JPEG_QUALITY = 0.92;
const THUMBNAIL_QUALITY = 0.65;
/** The longer side. A detailed picture needs a smaller one to fit. */
const THUMBNAIL_PX = [480, 320, 200, 120];
const AVATAR_PX = 96;
const AVATAR_QUALITY = 0.8;
/** Larger files are not read into memory. */
const INSPECTED_BYTES_MAX = 64 << 20;
/** What starts Exif, XMP or IPTC in JPEG, PNG, WebP, HEIF and AVIF, and a TIFF file, which is all tags. */
const METADATA = /Exif\0|eXIf|EXIF|xmpmeta|ns\.adobe\.com|com\.adobe\.xmp|Raw profile type|Photoshop 3|^II\*|^MM\0/;
const PHOTO_NAME = /\.(jpe?g|hei[cf]|avif|tiff?|dng)$/i;

/**
 * Decoding applies the orientation, which is part of the metadata.
 * @template T
 * @param {Blob} picture
 * @param {(bitmap: ImageBitmap) => Promise<T>} use
 */
async function decoded(picture, use) {
  const bitmap = await createImageBitmap(picture);
  return use(bitmap).finally(() => bitmap.close());
}

/**
 * @param {ImageBitmap} bitmap
 * @param {{type: string, quality: number}} format
 * @param {{width: number, height: number}} size The picture is scaled and cropped to fill it.
 */
async function redraw(bitmap, format, size = bitmap) {
  const canvas = new OffscreenCanvas(size.width, size.height);
  const context = canvas.getContext("2d");
  if (!context) throw new RangeError("the picture is too large for a canvas");
  const scale = Math.max(canvas.width / bitmap.width, canvas.height / bitmap.height);
  const [width, height] = [bitmap.width * scale, bitmap.height * scale];
  Object.assign(context, { fillStyle: "#fff", imageSmoothingQuality: "high" });
  if (format.type === "image/jpeg") context.fillRect(0, 0, canvas.width, canvas.height);
  context.drawImage(bitmap, (canvas.width - width) / 2, (canvas.height - height) / 2, width, height);
  return canvas.convertToBlob(format);
}

/**
 * Returns the file to send. `mayLocate` is set if it is a photo or video whose metadata could not be removed.
 * @param {File} file
 * @returns {Promise<{file: File, mayLocate: boolean}>}
 */
export async function withoutLocation(file) {
  const isPhoto = (file.type.startsWith("image/") && !/gif|svg/.test(file.type)) || PHOTO_NAME.test(file.name);
  if (!isPhoto || file.size > INSPECTED_BYTES_MAX)
    return { file, mayLocate: isPhoto || file.type.startsWith("video/") };
  try {
    if (!METADATA.test(new TextDecoder("latin1").decode(await file.arrayBuffer()))) return { file, mayLocate: false };
    const type = /png|webp/.test(file.type) ? file.type : "image/jpeg";
    const copy = await decoded(file, (bitmap) => redraw(bitmap, { type, quality: JPEG_QUALITY }));
    const name = copy.type === file.type ? file.name : `${file.name.replace(/\.\w+$/, "")}.${copy.type.split("/")[1]}`;
    return { file: new File([copy], name, { type: copy.type }), mayLocate: false };
  } catch {
    return { file, mayLocate: true };
  }
}

/** Returns a small JPEG, or nothing if the browser cannot make one. @param {Blob} picture @param {number} bytesMax */
export const thumbnail = (picture, bytesMax) =>
  decoded(picture, async (bitmap) => {
    for (const side of THUMBNAIL_PX) {
      const scale = Math.min(1, side / Math.max(bitmap.width, bitmap.height));
      const [width = 1, height = 1] = [bitmap.width, bitmap.height].map((each) => Math.round(each * scale) || 1);
      const small = await redraw(bitmap, { type: "image/jpeg", quality: THUMBNAIL_QUALITY }, { width, height });
      if (small.size <= bytesMax) return small;
    }
    return undefined;
  }).catch(() => undefined);

/** Returns a `data:` URL of a few kilobytes, for a profile or a room. @param {Blob} picture */
export async function avatarUrl(picture) {
  const size = { width: AVATAR_PX, height: AVATAR_PX };
  const small = await decoded(picture, (bitmap) =>
    redraw(bitmap, { type: "image/jpeg", quality: AVATAR_QUALITY }, size),
  );
  return `data:image/jpeg;base64,${btoa(String.fromCharCode(...new Uint8Array(await small.arrayBuffer())))}`;
}
