// Copies a queued file, and uploads it across connections and restarts.

import { mayResume, type Resumption, sizeOf, type UploadOptions } from "../attachments.ts";
import { TimError } from "../errors.ts";
import type { Reservation } from "../messaging.ts";
import type { Attachment, Conversation } from "../model.ts";
import type { Bytes } from "../platform.ts";
import type { Context } from "./context.ts";
import { StorageError } from "./storage.ts";
import { Key } from "./store.ts";

const FILE_BYTES_MAX = 32 << 20;

export type OutgoingFile = Blob | ({ bytes: Uint8Array } & Pick<UploadOptions, "name" | "mediaType">);

export interface QueuedFile {
  bytes: Blob | Bytes;
  name: string;
  mediaType?: string;
  /** Of a file that stays in memory. */
  reservation?: Reservation;
}

/** It has the content only of an encrypted file, whose ciphertext cannot be made again. */
type Grant = Omit<Reservation, "content"> & { content?: Bytes };

const bytesOf = async (content: Blob | Bytes) =>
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

/** Uploads the file of the unsent message `id`: `held`, or else the stored one. */
export async function upload(
  { client, store }: Context,
  { conversation, id, held }: { conversation: Conversation; id: string; held?: QueuedFile },
  options: UploadOptions & Required<Pick<Resumption, "isWanted">>,
): Promise<Attachment> {
  const file = held ?? (await store.get<QueuedFile>(Key.file(id)));
  if (!file) throw new StorageError("damaged", "the stored file is damaged; cancel the message and send it again");
  const earlier = held ? held.reservation : await store.get<Grant>(Key.grant(id));
  try {
    if (earlier) return await client.transfer({ content: file.bytes, ...earlier }, { ...options, isResumed: true });
  } catch (error) {
    // Otherwise the reservation has expired, or is another data centre's.
    if (mayResume(error)) throw error;
  }
  const reservation = await client.reserve(conversation, file.bytes, { ...file, ...options });
  if (!reservation.resumable) return client.transfer(reservation, { ...options, isWanted: undefined });
  if (held) held.reservation = reservation;
  else {
    const content = reservation.attachment.key ? await bytesOf(reservation.content) : undefined;
    await store.put([[Key.grant(id), { ...reservation, content }]]);
    if (!options.isWanted()) store.set(Key.grant(id), undefined);
  }
  return client.transfer(reservation, options);
}
