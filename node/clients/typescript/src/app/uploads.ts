// Uploads a queued file across connections and restarts.

import { mayResume, type Resumption, type UploadOptions } from "../attachments.ts";
import type { Reservation } from "../messaging.ts";
import type { Attachment, Conversation } from "../model.ts";
import type { Bytes } from "../platform.ts";
import type { Context } from "./context.ts";
import { bytesOf, type QueuedFile } from "./queued_file.ts";
import { StorageError } from "./storage.ts";
import { Key } from "./store.ts";

/** It has the content only of an encrypted file, whose ciphertext cannot be made again. */
type Grant = Omit<Reservation, "content"> & { content?: Bytes };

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
