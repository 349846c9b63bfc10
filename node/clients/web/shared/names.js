// The one rule by which the page matches names. Through the SDK's index, it would be part of start-up.

// biome-ignore lint/style/noRestrictedImports: the bundle omits it from the index
export { nameMatcher } from "../../typescript/src/names.ts";
