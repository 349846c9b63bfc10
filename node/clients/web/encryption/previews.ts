// Decrypts the last messages of the chats that have not been opened, for the list.

import type { Chat } from "../chat.js";
import { hasPlaceholder, isLocal, keyOf } from "../conversations/summaries.js";

/** Each costs a request, so older chats keep their placeholder until they are opened. */
const CHATS_MAX = 30;

export async function decryptPreviews(chat: Chat): Promise<void> {
  const { client, previews } = chat;
  for (const { conversation, preview } of chat.conversations.filter(hasPlaceholder).slice(0, CHATS_MAX)) {
    const known = previews.get(keyOf(conversation));
    if (!preview || isLocal(conversation.account) || (known?.mid === preview.mid && known.id === preview.id)) continue;
    const message = await client.fetchMessage(conversation, preview.mid).catch((error) => {
      // A refusal concerns only this chat.
      if (error.kind !== "rejected") throw error;
    });
    if (message?.unreadable?.reason === "deviceNotReady") return;
    if (!message?.encrypted) continue;
    previews.set(keyOf(conversation), message);
    chat.changed();
  }
}
