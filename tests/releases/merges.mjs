// Changes what the merges of a release stored. Its arguments are a node's URL and the bucket.

import assert from "node:assert/strict";
import { argv } from "node:process";

import { Store, merges } from "../../node/clients/typescript/index.js";

const stored = new Store([argv[2]], { timeout: 60_000 }).bucket(argv[3]);
assert.equal(await stored.update("counter", (count) => count + 1, merges.counter), 15);
const texts = await stored.update("set", (set) => set.add("tea"), merges.set);
assert.deepEqual(texts, new Set(["milk", "tea"]));
assert.deepEqual((await stored.get("map", merges.map)).value, { name: "Ada" });
assert.deepEqual(await stored.update("cart", (same) => same, merges.cart), { milk: 3 });
