// Builds the content of a forwarded message.

import { KEY_EPOCH } from "./encrypted_frames.ts";
import { Code, TimError } from "./errors.ts";
import type { Messaging } from "./messaging.ts";
import type { Attachment, Content, Conversation } from "./model.ts";

export interface ForwardOptions {
  /** Allows an encrypted message to be forwarded to a plain conversation, where the server can read it. */
  allowPlaintext?: boolean;
}

/** `copy` has the server copy the message's file as it is, and returns the copy's ID. */
export async function forwardedContent(
  client: Messaging,
  { from, mid, to, allowPlaintext }: ForwardOptions & { from: Conversation; mid: number; to: Conversation },
  copy: () => Promise<string>,
): Promise<Content> {
  const message = await client.fetchMessage(from, mid);
  if (!message) {
    throw new TimError("rejected", `message ${mid} is erased or hidden; choose another`, { code: Code.NotFound });
  }
  const { text, data, udtype, extend = {}, attachment: file, encrypted, unreadable } = message;
  if (unreadable) throw new TimError("encryption", unreadable.explanation, unreadable);
  if (!encrypted && KEY_EPOCH in extend) {
    throw new TimError("unsupported", "forwarding an encrypted message needs the option encryption");
  }
  const isTargetEncrypted = await client.isEncrypted(to);
  if (encrypted && !isTargetEncrypted && !allowPlaintext) {
    const why = "the message is encrypted and the target is not; encrypt the target, or pass allowPlaintext";
    throw new TimError("encryption", why, { reason: "plaintextForward" });
  }

  let attachment: Attachment | undefined;
  if (file && Boolean(encrypted) === isTargetEncrypted) {
    attachment = { ...file, id: await copy() };
  } else if (file) {
    // The server holds the file in the wrong form, and a plain message must not carry the key.
    const { name, mediaType } = file;
    attachment = await client.upload(to, await client.download(from, mid), { name, mediaType });
  }
  const keys = Object.entries(extend).filter(([key]) => !key.startsWith("tim."));
  return { text, data, udtype, extend: Object.fromEntries(keys), attachment, forwarded: true };
}
