// Generated from node/sdk by: npm run sdk --prefix node/edge/chat. Do not edit.
import { clock, toUtf8 } from "./platform.js";
const REQUESTS_MAX = 10;
const BUDGET_MS = 500;
const TEXT_BYTES_MAX = 256;
const fold = (text) => text.toLowerCase().replaceAll("ς", "σ");
const upperBound = ({ matches, newest }) => matches[0]?.timestamp ?? newest;
export function checkSearch(text, limit) {
if (!text || toUtf8(text).length > TEXT_BYTES_MAX || !(limit >= 1)) {
throw new RangeError(`a search needs a text of 1 to ${TEXT_BYTES_MAX} bytes, and a limit of at least 1`);
}
}
export const startSearch = (sources) => ({
sources: sources.map(({ conversation, timestamp = Infinity }) => ({ conversation, newest: timestamp, matches: [] })),
});
export async function searchPage(host, text, cursor, limit) {
let sources = cursor.sources.map((source) => ({ ...source, matches: [...source.matches] }));
const [messages, deadline] = [[], clock() + BUDGET_MS];
for (let requests = 0; sources.length > 0 && messages.length < limit;) {
const source = sources.reduce((first, other) => (upperBound(other) > upperBound(first) ? other : first));
if (source.matches.length > 0)
messages.push(...source.matches.splice(0, 1));
else if (requests++ < REQUESTS_MAX && clock() < deadline)
await advance(host, fold(text), source);
else
break;
sources = sources.filter(({ matches, isExhausted }) => matches.length > 0 || !isExhausted);
}
return sources.length > 0 ? { messages, cursor: { sources } } : { messages };
}
async function advance(host, folded, source) {
const { conversation, position } = source;
if (conversation) {
const { messages, more } = await host.history(conversation, position);
const oldest = messages.at(-1);
source.matches = messages.filter(({ text = "" }) => fold(text).includes(folded));
source.isExhausted = !more || !oldest || oldest.mid >= Number(position ?? Infinity);
source.position = oldest?.mid;
source.newest = oldest?.timestamp ?? source.newest;
}
else {
const { messages, more, token } = await host.server(position);
source.matches = messages;
source.isExhausted = !more;
source.position = token;
source.newest = messages.at(-1)?.timestamp ?? source.newest;
}
}
