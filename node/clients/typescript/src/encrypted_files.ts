// Encrypts and decrypts attachments, a slice at a time.

import { TimError } from "./errors.ts";
import type { Attachment } from "./model.ts";
import { loadModule, toTimError } from "./wasm.ts";
import type { Bytes } from "./wire.ts";

const SLICE_BYTES = 1 << 20;

export async function encryptFile(
  blob: Blob,
  name: string,
  mediaType: string,
  signal?: AbortSignal,
): Promise<{ blob: Blob; description: Omit<Attachment, "id"> }> {
  const encryptor = new (await loadModule()).FileEncryptor();
  const parts: Blob[] = [];
  try {
    for (let start = 0; start < blob.size; start += SLICE_BYTES) {
      signal?.throwIfAborted();
      const slice = new Uint8Array(await blob.slice(start, start + SLICE_BYTES).arrayBuffer());
      parts.push(new Blob([encryptor.push(slice) as Bytes]));
    }
    const last = encryptor.finish(name, mediaType) as Bytes;
    return { blob: new Blob([...parts, last]), description: JSON.parse(encryptor.description()) };
  } finally {
    encryptor.free();
  }
}

/** Calls `download` only if the upload has the size that the sender declared. */
export async function decryptFile(
  attachment: Attachment,
  uploadSize: number,
  download: () => Promise<Bytes>,
): Promise<Bytes> {
  const module = await loadModule();
  if (module.encryptedSize(attachment.size) !== uploadSize) {
    throw new TimError("encryption", "the file is not the one that was sent; ask the sender to send it again", {
      reason: "damagedFile",
    });
  }
  const [upload, bytes] = [await download(), new Uint8Array(attachment.size)];
  try {
    const decryptor = new module.FileDecryptor(JSON.stringify(attachment));
    let position = 0;
    for (let start = 0; start < upload.length; start += SLICE_BYTES) {
      const part = decryptor.push(upload.subarray(start, start + SLICE_BYTES));
      bytes.set(part, position);
      position += part.length;
    }
    bytes.set(decryptor.finish(), position);
    return bytes;
  } catch (thrown) {
    throw toTimError(thrown);
  }
}
