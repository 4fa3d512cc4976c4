// How concurrent values become one. The types say what each merge is for, and the client for Python
// explains why they work: ../python/starling/merges.py.
//
// Names of entries come from applications. So they are looked up in a `Map`, where `constructor` is
// a name like any other.

import { callback } from "./arguments.js";
import { JsonNumber, parse, stringify } from "./json.js";

/** Entries of counters that this process remembers as its own. */
const OWN_MAX = 10_000;

const entriesOf = (value) => new Map(Object.entries(value));
const sum = (numbers) => Object.values(numbers).reduce((total, n) => safe(total + safe(n)), 0);
const isNumber = (entry) => typeof entry === "number" || typeof entry === "bigint";
const isObject = (entry) =>
  typeof entry === "object" &&
  entry !== null &&
  !Array.isArray(entry) &&
  !(entry instanceof JsonNumber);
const isAdditions = (entry) => isObject(entry) && Object.values(entry).every(isNumber);
const isVersion = (version) =>
  Array.isArray(version) && Number.isSafeInteger(version[0]) && typeof version[1] === "string";

/** Returns `number` if adding to it cannot lose whole units. */
function safe(number) {
  if (typeof number === "number" && Math.abs(number) <= Number.MAX_SAFE_INTEGER) return number;
  throw new RangeError(`this merge needs a number within ±(2^53 - 1), not ${number}`);
}

/** Returns the fields of what `change` has returned. A `Map` would seem empty and remove all. */
function fieldsOf(wanted) {
  if (isObject(wanted) && !(Symbol.iterator in wanted)) return entriesOf(wanted);
  throw new TypeError("this merge needs a plain object");
}

/** Merges objects. Of two entries with the same name it takes the newer one. */
function merging(isEntry, newer) {
  return (values) => {
    const merged = new Map();
    for (const value of values) {
      if (!isObject(value) || !Object.values(value).every(isEntry)) {
        throw new TypeError(`this was not written with the same merge: ${stringify(value)}`);
      }
      for (const [name, entry] of Object.entries(value)) {
        merged.set(name, merged.has(name) ? newer(merged.get(name), entry) : entry);
      }
    }
    return Object.fromEntries(merged);
  };
}

/** Of numbers that only move away from zero, the newer one is farther from it. */
function farther(one, other) {
  if (Math.abs(safe(one)) === Math.abs(safe(other))) return Math.max(one, other);
  return Math.abs(one) > Math.abs(other) ? one : other;
}

/** Entries of this process, with the number that it last gave each. */
const own = new Map();

export const counter = {
  merge: merging(isNumber, farther),
  read: sum,
  write(value, wanted) {
    const step = safe(safe(wanted) - sum(value));
    if (step === 0) return value;
    // This process goes on with an entry only if it finds there what it last wrote. If not, a write
    // is still under way or was lost, and the next one could give the same number.
    const isOwn = ([id, number]) => own.get(id) === number && number * step > 0;
    const [id, number] = Object.entries(value).find(isOwn) ?? [newId(), 0];
    const written = { ...value, [id]: number + step };
    // This throws if the value could not be read again.
    sum(written);
    own.delete(id);
    own.set(id, number + step);
    if (own.size > OWN_MAX) own.delete(own.keys().next().value);
    return written;
  },
};

export const set = {
  merge: merging(isNumber, farther),
  read: (value) => new Set(Object.keys(value).filter((text) => value[text] > 0)),
  write(value, wanted) {
    const written = entriesOf(value);
    for (const text of new Set([...written.keys(), ...wanted])) {
      if (typeof text !== "string") throw new TypeError("a set holds only strings");
      const changes = written.get(text) ?? 0;
      if (changes > 0 !== wanted.has(text)) {
        written.set(text, (Math.abs(safe(changes)) + 1) * (wanted.has(text) ? 1 : -1));
      }
    }
    return Object.fromEntries(written);
  },
};

export const map = {
  merge: merging(
    (field) => isObject(field) && isVersion(field.version),
    (one, other) => {
      const [[changes, id], [otherChanges, otherId]] = [one.version, other.version];
      const isNewer = changes === otherChanges ? id >= otherId : changes > otherChanges;
      return isNewer ? one : other;
    },
  ),
  read(value) {
    const fields = Object.entries(value).filter(([, field]) => "value" in field);
    // A copy, since the application may change it.
    const plain = Object.fromEntries(fields.map(([name, field]) => [name, field.value]));
    return parse(stringify(plain));
  },
  write(value, wanted) {
    const written = entriesOf(value);
    const after = fieldsOf(wanted);
    const id = newId();
    for (const name of new Set([...written.keys(), ...after.keys()])) {
      const { version, ...before } = written.get(name) ?? { version: [0] };
      const now = after.has(name) ? { value: after.get(name) } : {};
      if (stringify(now, { respell: true }) !== stringify(before, { respell: true })) {
        written.set(name, { ...now, version: [version[0] + 1, id] });
      }
    }
    return Object.fromEntries(written);
  },
};

export const cart = {
  merge: merging(isAdditions, (one, other) => {
    const lower = entriesOf(one);
    for (const [id, left] of Object.entries(other)) {
      lower.set(id, Math.min(safe(left), safe(lower.get(id) ?? left)));
    }
    return Object.fromEntries(lower);
  }),
  read(value) {
    const quantities = Object.entries(value).map(([product, additions]) => [
      product,
      sum(additions),
    ]);
    return Object.fromEntries(quantities.filter(([, quantity]) => quantity > 0));
  },
  write(value, wanted) {
    const written = entriesOf(value);
    const after = fieldsOf(wanted);
    for (const product of new Set([...written.keys(), ...after.keys()])) {
      const additions = { ...written.get(product) };
      const step = safe(after.get(product) ?? 0) - sum(additions);
      if (step > 0) additions[newId()] = step;
      let surplus = Math.max(-step, 0);
      for (const [id, left] of Object.entries(additions)) {
        additions[id] = Math.max(left - surplus, 0);
        surplus -= left - additions[id];
      }
      if (Object.keys(additions).length > 0) written.set(product, additions);
    }
    return Object.fromEntries(written);
  },
};

export function custom(merge) {
  callback(merge, "the argument of merges.custom");
  return {
    merge: (values) => (values.length > 1 ? merge(values) : (values[0] ?? null)),
    read: (value) => value,
    write: (_, wanted) => wanted,
  };
}

function newId() {
  const bytes = crypto.getRandomValues(new Uint8Array(4));
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("");
}
