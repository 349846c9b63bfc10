// The types of private contacts, as specified in docs/protocols/private-contacts.md.

export interface PrivateContact {
  /** Known only to this account's devices. */
  id: string;
  /** The user's own label. */
  name: string;
  /** `unreachable`: their mailbox is gone, as after a block. `ended`: an identity was reset, or two guests accepted. */
  state: "invited" | "expired" | "accepting" | "active" | "unreachable" | "ended";
  /** The contact's own claim, unless it is an address. */
  account?: string;
  fingerprint?: string;
  /** The contact's cluster. */
  url?: string;
  /** The IDs of this account's mailboxes for the contact. */
  mailboxes: string[];
  unread: number;
  /** How many messages and changes are waiting for delivery. */
  pending: number;
  /** Whether messages were deleted from the mailbox before this device fetched them. */
  incomplete: boolean;
  last?: PrivateMessage;
}

export interface PrivateMessage {
  id: string;
  own: boolean;
  /** By the sender's clock. */
  sentMs: number;
  /** Sort by it, and then by `id`. */
  order: number;
  text: string;
  /** A message's `id`. */
  replyTo?: string;
  edited: boolean;
  revoked: boolean;
  /** It is saved on this device, which delivers it once it can. */
  pending: boolean;
  /** It comes from a removed device. */
  retired: boolean;
  ownReaction?: string;
  contactReaction?: string;
}

export interface PrivateInvitation {
  /** The new contact's `id`. */
  contact: string;
  /** A secret that works once. Pass it over another channel. */
  text: string;
  expiresMs: number;
}

/** What an invitation says about its sender. */
export interface PrivateInviter {
  account: string;
  fingerprint: string;
  /** The cluster that `accept` connects to. */
  url: string;
  expiresMs: number;
}
