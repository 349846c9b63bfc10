// Keys of conversations, and the accounts and list items that the server does not have.

import { conversationId } from "@timcluster/client";
import { SYSTEM as SYSTEM_CONVERSATION } from "@timcluster/client/app";

/** @import { Conversation, ConversationSummary } from "@timcluster/client" */

/** Messages from administrators. */
export const SYSTEM = SYSTEM_CONVERSATION.account;

/** Whether the server knows no such account: that of system messages, or a private contact. @param {string} [account] */
export const isLocal = (account) => account === SYSTEM || Boolean(account?.startsWith("|"));

/** Returns the account that stands for a private contact on this page. No account ID contains `|`. @param {string} contact */
export const privateAccount = (contact) => `|${contact}`;

/** @param {Conversation} conversation */
export const isPrivate = ({ account }) => isLocal(account) && account !== SYSTEM;

/** The inverse of `privateAccount`. @param {Conversation} conversation */
export const contactOf = ({ account = "" }) => account.slice(1);

/** A private message to a room's member belongs to the direct conversation. @param {Conversation} conversation */
export const keyOf = (conversation) =>
  conversationId(conversation.account === undefined ? conversation : { account: conversation.account });

/**
 * Returns the summary of a conversation that the server does not list.
 * @param {Conversation} conversation
 * @param {Partial<ConversationSummary>} fields
 * @returns {ConversationSummary}
 */
export function unlisted(conversation, fields) {
  const flags = {
    pinned: false,
    muted: false,
    moderator: false,
    closed: false,
    historyHidden: false,
    encrypted: false,
    announcement: false,
    invited: false,
  };
  const counts = { timestamp: 0, unread: 0, mentions: 0, readMid: 0, peerReadMid: 0, clearedMid: 0 };
  return { key: "", conversation, ...counts, ...flags, ...fields };
}

/** The server cannot preview an encrypted message. @param {ConversationSummary} summary */
export const hasPlaceholder = ({ encrypted, preview }) => encrypted && Boolean(preview?.mid) && !preview?.encrypted;

/** The order of the list. @type {(one: ConversationSummary, other: ConversationSummary) => number} */
export const byRecency = (one, other) => +other.pinned - +one.pinned || other.timestamp - one.timestamp;
