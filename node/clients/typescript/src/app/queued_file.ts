// Copies the file of an unsent message.

import { sizeOf, type UploadOptions } from "../attachments.ts";
import { TimError } from "../errors.ts";
import type { Reservation } from "../messaging.ts";
import type { Bytes } from "../platform.ts";

const FILE_BYTES_MAX = 32 << 20;

export type OutgoingFile = Blob | ({ bytes: Uint8Array } & Pick<UploadOptions, "name" | "mediaType">);

export interface QueuedFile {
  bytes: Blob | Bytes;
  name: string;
  mediaType?: string;
  /** Of a file that stays in memory. */
  reservation?: Reservation;
}

export const bytesOf = async (content: Blob | Bytes) =>
  "size" in content ? new Uint8Array(await content.arrayBuffer()) : content;

/** A `Blob` cannot change, so it is copied only for the storage. */
export async function copyFile(file: OutgoingFile, isStored: boolean): Promise<QueuedFile> {
  const name = (file as Partial<File>).name || "file";
  if (isStored && sizeOf("size" in file ? file : file.bytes) > FILE_BYTES_MAX) {
    throw new RangeError(
      "the outbox holds files of up to 32 MiB; call client.upload, and send its result as attachment",
    );
  }
  if (!("size" in file)) return { bytes: new Uint8Array(file.bytes), name, mediaType: file.mediaType };
  if (!file.arrayBuffer) throw new TimError("unsupported", "this runtime has no Blob.arrayBuffer; pass {bytes, name}");
  return { bytes: isStored ? await bytesOf(file) : file, name, mediaType: file.type.replace(/\s*;.*/, "") };
}
