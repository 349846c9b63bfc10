// A field that filters a list by name. The rule is loaded with the first input, because start-up does not need it.

import { loaded } from "../on_demand.js";
import { attempt } from "../shared/errors.js";

/**
 * Returns a function that makes the predicate for the field's current text.
 * @param {HTMLInputElement} field @param {() => void} changed
 */
export function nameFilter(field, changed) {
  /** @type {typeof import("../shared/names.js").nameMatcher} */
  let nameMatcher = () => () => true;
  const apply = async () => {
    ({ nameMatcher } = await loaded(import("../shared/names.js")));
    changed();
  };
  field.addEventListener("input", () => attempt(apply()));
  return () => nameMatcher(field.value);
}
