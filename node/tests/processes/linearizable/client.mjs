// Checks the calls of the TypeScript client for linearizable buckets.

import assert from "node:assert/strict";
import process from "node:process";

import { Store } from "../../../clients/typescript/index.js";

const store = new Store([process.argv[2]], { timeout: 60_000 });
const keys = store.bucket("cas");

const first = await keys.create("node", 1);
assert.equal(await keys.create("node", 2), null);
const second = await keys.compareAndSet("node", first, 0, { ttl: 999 });
const { etag, expiresAt } = await keys.get("node");
assert.equal(etag, second);
assert.equal(await keys.compareAndSet("node", first, 3), null);

const lease = await keys.create("node lease", 1, { ttl: 30 });
const renewed = await keys.compareAndProlong("node lease", lease, 999);
assert.equal(await keys.compareAndProlong("node lease", lease, 999), null);
assert.equal(await keys.compareAndDelete("node lease", renewed), true);
assert.equal(await keys.compareAndProlong("node lease", renewed, 999), null);

const adding = Array.from({ length: 8 }, () => keys.update("node", (count) => count + 1));
assert.deepEqual((await Promise.all(adding)).sort(), [1, 2, 3, 4, 5, 6, 7, 8]);
const last = await keys.get("node");
assert.deepEqual(last.expiresAt, expiresAt);
assert.equal(await keys.compareAndDelete("node", second), false);
assert.equal(await keys.compareAndDelete("node", last.etag), true);
assert.equal(await keys.update("node", (missing) => missing ?? "new"), "new");

await assert.rejects(keys.compareAndSet("node", undefined, 1), { kind: "bad-parameter" });
await assert.rejects(store.bucket("other").create("k", 1), { kind: "no-conditions" });
