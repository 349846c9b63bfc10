import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import { buffer } from "node:stream/consumers";
import { test } from "node:test";
import { shortenName } from "../dist/attachments.js";
import { get, put } from "../dist/transfers.js";

async function serve(context, handler) {
  const server = createServer(handler);
  await once(server.listen(0, "127.0.0.1"), "listening");
  context.after(() => server.close().closeAllConnections());
  return `http://127.0.0.1:${server.address().port}/`;
}

test("a range is cut out of a full response, and a short response fails", async (context) => {
  const url = await serve(context, (_, response) => response.end("0123456789"));
  assert.equal(Buffer.from(await get(url, 10, { start: 2, end: 5 }, 60_000)).toString(), "234");
  await assert.rejects(get(url, 11, {}, 60_000), { kind: "disconnected", message: /ended early/ });
  await assert.rejects(get(url, 10, { start: -1 }, 60_000), RangeError);
});

test("a transfer ends when it stalls or is aborted", async (context) => {
  const controller = new AbortController();
  const url = await serve(context, (request) => request.url === "/abort" && controller.abort());
  await assert.rejects(get(url, 1, {}, 20), { kind: "timeout" });
  await assert.rejects(get(`${url}abort`, 1, { signal: controller.signal }, 60_000), { name: "AbortError" });
});

test("a rejected upload reports the server's error and releases its reservation", async (context) => {
  let onDelete;
  const deleted = new Promise((resolve) => (onDelete = resolve));
  const url = await serve(context, (request, response) => {
    if (request.method === "DELETE") onDelete();
    request.resume().on("end", () => response.writeHead(503).end('{"code":"TIM-P999","message":"busy"}'));
  });
  await assert.rejects(put(url, new Blob(["x"]), {}, 60_000), { status: 503, timCode: "TIM-P999", temporary: true });
  await deleted;
});

test("a download resumes by range while it makes progress, and stops when it is refused", async (context) => {
  const content = randomBytes(2000);
  let requests = 0;
  const url = await serve(context, ({ url: path, headers }, response) => {
    if (path === "/revoked" && headers.range) return response.writeHead(403).end();
    if (++requests === 3) return response.writeHead(503).end();
    const [start = 0, last = content.length - 1] = headers.range?.match(/\d+/g).map(Number) ?? [];
    response.writeHead(headers.range ? 206 : 200, { "content-length": last + 1 - start, connection: "close" });
    response.write(content.subarray(start, Math.min(start + 100, last + 1)), () => response.socket.end());
  });
  assert.deepEqual(Buffer.from(await get(url, 2000, {}, 60_000)), content);
  assert.deepEqual(Buffer.from(await get(url, 2000, { start: 7, end: 250 }, 60_000)), content.subarray(7, 250));
  await assert.rejects(get(`${url}revoked`, 2000, {}, 60_000), { status: 403 });
});

test("an upload shrinks its requests to a proxy's limit, also if the 413 is lost", async (context) => {
  const content = randomBytes(1_200_000);
  const upload = async (limit, refuse) => {
    let stored = Buffer.alloc(0);
    const url = await serve(context, async (request, response) => {
      const body = await buffer(request);
      if (body.length > limit) return refuse(response);
      stored = Buffer.concat([stored, body]);
      response.writeHead(204, { "upload-offset": stored.length }).end();
    });
    await put(url, new Blob([content]), {}, 60_000, () => url);
    assert.ok(stored.equals(content));
  };
  const tooLarge = (response) => response.writeHead(413).end();
  await upload(100_000, tooLarge);
  await upload(1 << 20, (response) => response.destroy());
  await assert.rejects(upload(1000, tooLarge), { status: 413, message: /proxy's limit/ });
});

test("a long name is cut between characters and keeps its extension", () => {
  for (const name of ["", ".profile", "a.tar.gz", "a".repeat(255)]) assert.equal(shortenName(name), name);
  assert.equal(shortenName(`${"文".repeat(90)}.pdf`), `${"文".repeat(83)}.pdf`);
  assert.equal(shortenName(`a.${"😀".repeat(90)}`), `a.${"😀".repeat(63)}`);
});
