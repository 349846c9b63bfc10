// Generated from node/sdk by: npm run sdk --prefix node/edge/chat. Do not edit.
import { TimError } from "./errors.js";
export async function submit(timeline, item, channel) {
const { id, upload } = item;
try {
if (upload) {
upload.attachment ??= await channel.upload(upload, (sent, total) => {
upload.percent = total > 0 ? Math.floor((100 * sent) / total) : 100;
channel.uploading(upload);
});
await channel.uploading(upload);
}
const { text, data, udtype, extend, mentions, replyTo, forwarded, attachment = upload?.attachment } = item;
const echo = await channel.send({ text, data, udtype, extend, mentions, replyTo, forwarded, attachment }, { id });
timeline.add(echo, item);
return echo;
}
catch (error) {
const { kind, reason, temporary } = error instanceof TimError ? error : {};
const isRefused = kind === "rejected" && !temporary && reason !== "rewind";
if (upload && (isRefused || reason === "plainAttachment"))
upload.attachment = undefined;
throw error;
}
}
