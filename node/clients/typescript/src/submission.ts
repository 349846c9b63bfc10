// One attempt to send an unsent item of a timeline.

import { TimError } from "./errors.ts";
import type { Attachment, Content, Message } from "./model.ts";
import type { Item, TimelineState, Upload } from "./timeline_state.ts";

export interface Channel<File extends Upload = Upload> {
  upload(file: File, onProgress: (sent: number, total: number) => void): Promise<Attachment>;
  /** Called when `percent` or `attachment` has changed. The message is sent once the latter call has resolved. */
  uploading(upload: Upload): unknown;
  send(content: Content, options: { id?: string }): Promise<Message>;
}

/** Uploads the file unless that is done, and sends the same ID and content as earlier attempts, so it is stored once. */
export async function submit<File extends Upload>(
  timeline: TimelineState,
  item: Item & { upload?: File },
  channel: Channel<File>,
): Promise<Message> {
  const { id, upload } = item;
  try {
    if (upload) {
      upload.attachment ??= await channel.upload(upload, (sent, total) => {
        upload.percent = total > 0 ? Math.floor((100 * sent) / total) : 100;
        channel.uploading(upload);
      });
      await channel.uploading(upload);
    }
    // These are read only now, because a rewind during the upload removes the reply target.
    const {
      text,
      data,
      udtype,
      extend,
      mentions,
      replyTo,
      forwarded,
      burnable,
      attachment = upload?.attachment,
    } = item;
    const echo = await channel.send(
      { text, data, udtype, extend, mentions, replyTo, forwarded, burnable, attachment },
      { id },
    );
    timeline.add(echo, item);
    return echo;
  } catch (error) {
    // The upload may have expired, or predate the conversation's encryption.
    const { kind, reason, temporary } = error instanceof TimError ? error : ({} as Partial<TimError>);
    const isRefused = kind === "rejected" && !temporary && reason !== "rewind";
    if (upload && (isRefused || reason === "plainAttachment")) upload.attachment = undefined;
    throw error;
  }
}
