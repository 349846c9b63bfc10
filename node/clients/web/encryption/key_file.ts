// Reads a recovery key from its downloaded file, or from a picture of its QR code.

import { t } from "../shared/i18n.js";

/** A saved key is one line: the key, and the URLs of two hosts. */
const BYTES_MAX = 4096;

declare const BarcodeDetector: new (options: {
  formats: string[];
}) => { detect(picture: ImageBitmap): Promise<{ rawValue: string }[]> };

export async function readKey(file: File): Promise<string> {
  const text = file.type.startsWith("image/") ? await scan(file) : file.size <= BYTES_MAX && (await file.text());
  if (!text) throw new Error(t`This file holds no key.`);
  return text.trim();
}

async function scan(picture: File): Promise<string | undefined> {
  if (!("BarcodeDetector" in globalThis)) {
    throw new Error(t`This browser cannot read QR codes. Scan it with a camera app, and paste the text.`);
  }
  const [code] = await new BarcodeDetector({ formats: ["qr_code"] }).detect(await createImageBitmap(picture));
  return code?.rawValue;
}
