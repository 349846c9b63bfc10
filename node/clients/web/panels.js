// The dialogs and panels, as one import.

export { callButton } from "./calls/call_button.js";
export { replaceTemporaryPassword } from "./account/account_forms.js";
export { askForDisplayName } from "./account/display_name.js";
export { loginView } from "./account/login.js";
export { DetailsView } from "./conversations/details_view.js";
export { compareFingerprints, prepareDevice } from "./encryption/encryption_forms.js";
export { showActions } from "./thread/message_menu.js";
export { showPerson } from "./contacts/person_card.js";
export { forms } from "./contacts/forms.js";
export { showHidden, showPins } from "./conversations/pickers.js";
export { chatShortcuts } from "./conversations/shortcuts.ts";
export { offerNotifications } from "./account/notification_offer.ts";
export { reportStrayMentions } from "./text/stray_mentions.ts";
export { eraseDevice, eraseRemoved, findOwner, handleRefusal } from "./account/removal.js";
export { subscribe } from "./account/push_subscription.js";
export { settingsView } from "./account/settings_view.js";
// biome-ignore lint/style/noRestrictedImports: only lazy_forward.ts uses it, for the SDK itself
export { forwardedContent } from "../typescript/src/forward.ts";
export { showNewChatMenu } from "./conversations/new_chat_menu.ts";
