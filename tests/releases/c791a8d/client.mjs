// Frozen: a program for the TypeScript client of c791a8d. Its argument is the URL of a node.

import assert from "node:assert/strict";
import { argv } from "node:process";

import {
  Conflict, NotFound, Refused, StarlingError, Store, Unavailable, merges,
} from "../../../node/clients/typescript/index.js";

const stored = new Store([argv[2]], { timeout: 60_000 }).bucket("typescript");
assert.equal(await stored.update("counter", (count) => count + 1, merges.counter), 15);
const texts = await stored.update("set", async (set) => set.add("tea"), merges.set);
assert.deepEqual(texts, new Set(["milk", "tea"]));
assert.deepEqual((await stored.get("map", merges.map)).value, { name: "Ada" });
const cart = await stored.update("cart", (same) => same, merges.cart, { ttl: 600 });
assert.deepEqual(cart, { milk: 3 });

await stored.put("{a}1", 1, { ttl: 600 });
await stored.put("{a}1", 2);
const conflict = await stored.get("{a}1").catch((error) => error);
assert.ok(conflict instanceof Conflict);
assert.deepEqual(conflict.values.sort(), [1, 2]);
assert.equal((await stored.get("{a}1", merges.custom((all) => Math.max(...all)))).value, 2);
const context = await stored.put("{a}1", 3, { context: conflict.context });
const listed = [];
for await (const { key, value } of stored.list("{a}")) listed.push([key, value]);
assert.deepEqual(listed, [["{a}1", 3]]);
await stored.delete("{a}1", { context });
await assert.rejects(stored.get("{a}1"), NotFound);
const refused = await stored.put("large", "x".repeat(11_000)).catch((error) => error);
assert.ok(refused instanceof Refused && refused.status === 413);
assert.ok(Unavailable.prototype instanceof StarlingError);
