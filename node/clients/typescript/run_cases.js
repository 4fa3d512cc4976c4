// Plays the table of cases against a real cluster: `node run_cases.js cases.json cluster.json`.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { Conflict, StarlingError, Store, Unavailable, merges } from "./index.js";

/** Returns what the application sees as JSON. */
const plain = (value) => (value instanceof Set ? [...value].sort() : value);

/** Returns `value` with a change of the table. */
function changed(value, change) {
  if (typeof value === "number") return value + change;
  const isSet = value instanceof Set;
  const all = isSet ? Object.fromEntries([...value].map((text) => [text, true])) : value;
  const left = Object.entries({ ...all, ...change }).filter(([, now]) => now !== null);
  return isSet ? new Set(left.map(([text]) => text)) : Object.fromEntries(left);
}

function* permutations(values) {
  if (values.length === 0) yield [];
  for (const [at, first] of values.entries()) {
    for (const rest of permutations(values.toSpliced(at, 1))) yield [first, ...rest];
  }
}

function mergeCase({ merge, values, gives, reads, fails }) {
  const { merge: mergeAll, read } = merges[merge];
  for (const order of permutations(values)) {
    if (fails) {
      assert.throws(() => mergeAll(order), new RegExp(fails));
      continue;
    }
    const merged = mergeAll([...order, ...order]);
    assert.deepEqual(merged, gives);
    assert.deepEqual(plain(read(merged)), reads);
  }
}

/** Plays the steps of one case. */
class Player {
  #store;
  #name;
  #bucket;
  #case;
  #contexts = new Map();
  #last;

  constructor(case_, cluster) {
    const { nodes = ["first", "second", "third"], token = "all", timeout = 10 } = case_;
    const urls = nodes.map((node) => cluster.nodes[node]);
    const options = { token: cluster.tokens[token] ?? token, timeout: timeout * 1000 };
    this.#store = new Store(urls, options);
    this.#name = case_.bucket ?? "typescript";
    this.#bucket = this.#store.bucket(this.#name, case_.quorum);
    this.#case = case_;
  }

  play(step) {
    return this.#expect(step, () => this.#call(step));
  }

  async #expect(step, call) {
    let found;
    try {
      found = await call();
    } catch (error) {
      if (!(error instanceof StarlingError)) throw error;
      const { error: name, says = "", outcome_unknown, values } = step.fails ?? {};
      assert.equal(error.name, name, error);
      assert(error.message.includes(says), error);
      if (error instanceof Unavailable) assert.equal(error.outcomeUnknown, outcome_unknown, error);
      if (error instanceof Conflict) {
        assert.deepEqual(error.values.sort(), values);
        this.#remember(step, error.context);
      }
      return;
    }
    assert.equal(step.fails, undefined);
    assert.deepEqual(plain(found), step.gives);
  }

  async #call(step) {
    const merge = merges[step.merge];
    if ("update" in step) {
      const first = (step.first ?? []).values();
      const change = async (value) => {
        for (const other of step.meanwhile ?? first) await this.play(other);
        return changed(value, step.change);
      };
      return this.#bucket.update(this.#key(step.update), change, merge);
    }
    if ("batch" in step) {
      const operations = step.batch.map((one) => this.#operation(one));
      const results = await this.#store.batch(operations, this.#case.quorum);
      assert.equal(results.length, operations.length);
      for (const [index, one] of step.batch.entries()) {
        await this.#expect(one, () => this.#show(one, results[index]));
      }
      return;
    }
    if ("list" in step || "keys" in step) {
      const { reverse, start_after: startAfter, page_size: pageSize } = step;
      const prefix = step.list || step.keys;
      const listing = this.#bucket.list(prefix, merge, { reverse, startAfter, pageSize });
      const found = [];
      for await (const { key, value } of listing) found.push([key, value]);
      return "keys" in step ? found.map(([key]) => key) : Object.fromEntries(found);
    }
    const [key, context] = [this.#keyOf(step), this.#contextOf(step)];
    if ("watch" in step) {
      const [entry] = await Promise.all([
        this.#bucket.watch(key, merge, { after: context, wait: (step.wait ?? 60) * 1000 }),
        ...(step.meanwhile ?? []).map((other) => this.play(other)),
      ]);
      return entry ? this.#show(step, entry) : "no news";
    }
    if ("put" in step) {
      const options = { context, ttl: step.ttl, expiresAt: step.expires && this.#last.expiresAt };
      return this.#show(step, await this.#bucket.put(key, step.value, options));
    }
    if ("prolong" in step) {
      return this.#show(step, await this.#bucket.prolong(key, step.ttl, { context }));
    }
    if ("delete" in step) return this.#bucket.delete(key, { context });
    return this.#show(step, await this.#bucket.get(key, merge, { after: context }));
  }

  #operation(step) {
    const names = { bucket: this.#name, key: this.#keyOf(step) };
    const context = this.#contextOf(step);
    if ("put" in step) return { put: { ...names, value: step.value, context, ttl: step.ttl } };
    if ("delete" in step) return { delete: { ...names, context } };
    return { get: { ...names, merge: merges[step.merge], after: context } };
  }

  /** Returns a result as the table has it. */
  #show(step, result) {
    if (result instanceof Error) throw result;
    if (typeof result === "string") return this.#remember(step, result);
    assert.equal(result.key, this.#keyOf(step));
    this.#remember(step, result.context);
    this.#last = result;
    if (!("expiry" in step)) return result.value;
    return result.expiresAt ? Math.round((result.expiresAt - Date.now()) / 3_600_000) : null;
  }

  #remember(step, context) {
    this.#contexts.set(step.as ?? "of the last step", context).set("of the last step", context);
  }

  #contextOf(step) {
    const name = step.context ?? step.after;
    return this.#contexts.get(name) ?? name;
  }

  #keyOf({ get, expiry, watch, put, prolong, delete: remove }) {
    return this.#key(get ?? expiry ?? watch ?? put ?? prolong ?? remove);
  }

  /** Each case has keys of its own. */
  #key(name) {
    return name.startsWith("{") || "bucket" in this.#case ? name : `${this.#case.case}/${name}`;
  }
}

/** Counts one key up, as the clients for other languages do now. */
async function countTogether({ writers, times }, { nodes, tokens }) {
  const write = async () => {
    const urls = [nodes.first, nodes.second, nodes.third];
    const shared = new Store(urls, { token: tokens.all, timeout: 60_000 }).bucket("shared");
    for (let time = 0; time < times; time++) {
      await shared.update("count", (count) => count + 1, merges.counter);
    }
  };
  await Promise.all(Array.from({ length: writers }, write));
}

const [table, cluster] = process.argv
  .slice(2)
  .map((file) => JSON.parse(readFileSync(file, "utf8")));
table.merges.forEach(mergeCase);
for (const case_ of table.cases) {
  const player = new Player(case_, cluster);
  for (const step of case_.steps) {
    await player.play(step).catch((error) => {
      throw new Error(`${case_.case}: ${JSON.stringify(step).slice(0, 500)}`, { cause: error });
    });
  }
}
await countTogether(table.together, cluster);
