// The dialogs and panels, as one import.

export { DetailsView } from "./details_view.js";
export { compareFingerprints, prepareDevice } from "./encryption_forms.js";
export { previewFiles } from "./file_preview.js";
export { forms } from "./forms.js";
export { showForward, showHidden, showPins, showSearch } from "./pickers.js";
export { settingsView } from "./settings_view.js";
