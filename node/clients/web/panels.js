// The dialogs and panels, as one import.

export { callButton } from "./call_button.js";
export { DetailsView } from "./details_view.js";
export { compareFingerprints, prepareDevice } from "./encryption_forms.js";
export { forms } from "./forms.js";
export { showForward, showHidden, showPins, showSearch } from "./pickers.js";
export { shareLogin } from "./push_login.js";
export { settingsView } from "./settings_view.js";
