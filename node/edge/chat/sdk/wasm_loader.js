// Generated from node/sdk by: npm run sdk --prefix node/edge/chat. Do not edit.
var __rewriteRelativeImportExtension = (this && this.__rewriteRelativeImportExtension) || function (path, preserveJsx, extraExtensions, ignoreCase) {
if (typeof path === "string" && /^\.\.?\//.test(path)) {
if (extraExtensions) {
for (var extension in extraExtensions) {
var suffix = path.slice(-extension.length);
if (suffix === extension || ignoreCase && suffix.toLowerCase() === extension.toLowerCase()) {
var output = extraExtensions[extension];
return output === extension ? path : path.slice(0, -extension.length) + output;
}
}
}
return path.replace(/\.(tsx)$|((?:\.d)?)((?:\.[^./]+?)?)\.([cm]?)ts$/i, function (m, tsx, d, ext, cm) {
return tsx ? preserveJsx ? ".jsx" : ".js" : d && (!ext || !cm) ? m : (d + ext + "." + cm.toLowerCase() + "js");
});
}
return path;
};
const NODE_FILES = "node:fs/promises";
export async function load() {
const module = await import("../wasm/e2ee.js");
const url = new URL("../wasm/e2ee_bg.wasm", import.meta.url);
const source = url.protocol === "file:" ? await (await import(__rewriteRelativeImportExtension(NODE_FILES))).readFile(url) : url;
await module.default({ module_or_path: source });
return module;
}
