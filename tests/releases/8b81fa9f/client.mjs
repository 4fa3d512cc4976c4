// Frozen: the calls that the TypeScript client of 8b81fa9f added. Its argument is a node's URL.

import assert from "node:assert/strict";
import { argv } from "node:process";

import { JsonNumber, NotFound, Store } from "../../../node/clients/typescript/index.js";

const store = new Store([argv[2]], { timeout: 60_000 });

const cas = store.bucket("cas");
const first = await cas.create("typescript", 1, { ttl: 600 });
assert.equal(await cas.create("typescript", 2), null);
const second = await cas.compareAndSet("typescript", first, 2, { ttl: 600 });
assert.ok(BigInt(second) > BigInt(first));
assert.equal(await cas.compareAndSet("typescript", first, 3), null);
assert.equal(await cas.update("typescript", (number) => number + 1, undefined, { ttl: 600 }), 3);
assert.equal(typeof (await cas.prolong("typescript", 900)), "string");
assert.equal(await cas.compareAndDelete("typescript", second), false);
assert.equal(await cas.compareAndDelete("typescript", (await cas.get("typescript")).etag), true);

const plain = store.bucket("typescript", { r: "one", w: 1, sloppy: false });
const end = new Date("2100-01-01T00:00:00Z");
const context = await plain.put("{a}1", new JsonNumber("1e400"), { expiresAt: end });
const entry = await plain.get("{a}1", undefined, { after: context });
assert.deepEqual([entry.value.text, entry.expiresAt], ["1e400", end]);
assert.equal(typeof (await plain.prolong("{a}1", 600, { context: entry.context })), "string");
assert.ok((await plain.get("{a}1")).expiresAt < end);
await assert.rejects(plain.prolong("none", 600), NotFound);

const operations = [
  { put: { bucket: "typescript", key: "{a}2", value: 2n ** 60n, ttl: 600 } },
  { get: { bucket: "typescript", key: "none" } },
  { delete: { bucket: "typescript", key: "other" } },
];
const [written, missing, deleted] = await store.batch(operations, { w: "all" });
assert.deepEqual([typeof written, typeof deleted], ["string", "string"]);
assert.ok(missing instanceof NotFound);
const { signal } = new AbortController();
const watched = await plain.watch("{a}2", undefined, { wait: 60_000, signal });
assert.equal(watched.value, 2n ** 60n);
assert.equal(await plain.watch("{a}2", undefined, { after: watched.context, wait: 50 }), null);

await plain.put("{a}3", 3);
const options = { reverse: true, startAfter: "{a}3", pageSize: 1, onError: assert.fail };
const listed = [];
for await (const { key } of plain.list("{a}", undefined, options)) listed.push(key);
assert.deepEqual(listed, ["{a}2", "{a}1"]);
