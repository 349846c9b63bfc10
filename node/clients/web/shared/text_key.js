// The bundle stores each translation under a hash of its English text, which halves the file.

/** Returns the 32-bit FNV-1a hash in base 36. The generator fails if two texts share one. @param {string} text */
export function textKey(text) {
  let hash = 0x811c9dc5;
  for (let index = 0; index < text.length; index++) hash = Math.imul(hash ^ text.charCodeAt(index), 0x01000193);
  return (hash >>> 0).toString(36);
}
