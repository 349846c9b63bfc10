// The fields that nodes of 0.4.0 know only in an older form: docs/clients/messenger.md#older-forms.

import type { IceServers, Response, WireConversation } from "./extension.ts";
import { MENTION_EVERYONE } from "./model.ts";

/** Returns the fields of `configureRoom` for this setting, in both forms. */
export const mentionFields = (mentionEveryone?: string) =>
  mentionEveryone ? { mentionEveryone, extend: { [MENTION_EVERYONE]: mentionEveryone } } : {};

export const iceOf = ({ ice, token }: Response): IceServers | undefined =>
  ice ?? (token ? JSON.parse(token) : undefined);

export const invitationsOf = ({ invitations, conversations = [] }: Response) =>
  invitations ?? conversations.map(({ peer = "", invitedBy, timestamp }) => ({ account: peer, invitedBy, timestamp }));

export const linkPreviewOf = ({ linkPreview, conversations }: Response) => linkPreview ?? conversations?.[0];

export const rewindEpochOf = ({ rewindEpoch, mid = 0 }: NonNullable<Response["event"]>) => rewindEpoch ?? mid;

/** Returns the markers, and the preview without them. Saved lists can have the older form too. */
export function markersOf(wire: WireConversation) {
  const { "tim.revision": revision, "tim.expired_mid": expired, ...extend } = wire.preview?.extend ?? {};
  return {
    revision: wire.revision ?? revision,
    expiredMid: Number(wire.expiredMid ?? expired) || 0,
    preview: wire.preview && { ...wire.preview, extend },
  };
}
