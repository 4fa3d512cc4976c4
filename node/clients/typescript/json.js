// @ts-check
// JSON that survives a read and a write.
//
// A node stores any JSON text. `JSON.parse` rounds long numbers. `JSON.stringify` turns NaN into
// null and fails at deep nesting. Here numbers keep their digits, and nothing recurses.

const NUMBER = /^-?(0|[1-9]\d*)(\.\d+)?([eE][-+]?\d+)?$/;
const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|[[\]{}]|[^\s[\]{},:]+/g;

/**
 * For each parsed container, the numbers that JavaScript spells otherwise, such as `1.0`. They are
 * written back as they came, since other languages tell `1.0` from `1`.
 * @type {WeakMap<object, Map<string, string>>}
 */
const spellings = new WeakMap();

/** A number that a `number` would change. See index.d.ts. */
export class JsonNumber {
  /** @param {string} text */
  constructor(text) {
    if (!NUMBER.test(text)) throw new TypeError(`${text} is not a JSON number`);
    this.text = String(text);
    // As an own property it also stops `structuredClone`, which would return a plain object.
    this.toJSON = refuseToRound;
    Object.freeze(this);
  }

  valueOf() {
    return Number(this.text);
  }

  toString() {
    return this.text;
  }
}

function refuseToRound() {
  throw new TypeError("JSON.stringify would change a JsonNumber: use its text");
}

/**
 * Parses JSON. Numbers that do not fit a `number` become a `bigint` or a `JsonNumber`.
 * @param {string} text
 * @returns {unknown}
 */
export function parse(text) {
  // This checks the syntax, so the loop need not.
  const rounded = JSON.parse(text);
  if (!/\d[.eE]|\d{16}|-0/.test(text)) return rounded;
  /** @type {{ items: unknown[], spelled: [number, string][] }[]} */
  const path = [{ items: [], spelled: [] }];
  for (const [token] of text.matchAll(TOKEN)) {
    const { items, spelled } = path[path.length - 1];
    if (token === "[" || token === "{") {
      path.push({ items: [], spelled: [] });
    } else if (token === "]" || token === "}") {
      const container = token === "]" ? items : objectOf(items);
      if (spelled.length > 0) {
        const nameAt = (/** @type {number} */ at) => String(token === "]" ? at : items[at - 1]);
        spellings.set(container, new Map(spelled.map(([at, literal]) => [nameAt(at), literal])));
      }
      path.pop();
      path[path.length - 1].items.push(container);
    } else {
      const item = NUMBER.test(token) ? numberOf(token) : JSON.parse(token);
      if (typeof item === "number" && scalarText(item) !== token) {
        spelled.push([items.length, token]);
      }
      items.push(item);
    }
  }
  return path[0].items[0];
}

/**
 * Returns compact JSON. Throws a `TypeError` for what JSON cannot express.
 * @param {unknown} value
 * @param {{ respell?: boolean }} options With `respell`, `1.0` becomes `1`, for comparisons.
 * @returns {string}
 */
export function stringify(value, { respell = false } = {}) {
  /** @type {string[]} */
  const parts = [];
  const ancestors = new Set();
  /** @type {{ source: unknown, members: Iterator<[unknown, unknown]> }[]} */
  const path = [];
  const write = (/** @type {unknown} */ source, /** @type {unknown} */ item) => {
    if (typeof item !== "object" || item === null || item instanceof JsonNumber) {
      parts.push(scalarText(item));
      return;
    }
    if (ancestors.has(source)) throw new TypeError("the value contains itself");
    ancestors.add(source);
    path.push({ source, members: membersOf(item, parts, respell) });
  };
  write(value, plain(value, ""));
  while (path.length > 0) {
    const next = path[path.length - 1].members.next();
    if (next.done) ancestors.delete(path.pop()?.source);
    else write(...next.value);
  }
  return parts.join("");
}

/**
 * Yields each value in a container, before and after `plain`. Appends the rest to `parts`.
 * @param {object} container
 * @param {string[]} parts
 * @param {boolean} respell
 * @returns {Generator<[unknown, unknown]>}
 */
function* membersOf(container, parts, respell) {
  const isArray = Array.isArray(container);
  const spelled = respell ? undefined : spellings.get(container);
  let comma = "";
  parts.push(isArray ? "[" : "{");
  for (const [name, source] of isArray ? container.entries() : Object.entries(container)) {
    const item = plain(source, String(name));
    // As in `JSON.stringify`, such a field is left out, and such an item is null.
    const isAbsent = ["undefined", "function", "symbol"].includes(typeof item);
    if (isAbsent && !isArray) continue;
    parts.push(isArray ? comma : `${comma}${JSON.stringify(name)}:`);
    comma = ",";
    const literal = spelled?.get(String(name));
    if (literal !== undefined && Object.is(Number(literal), item)) parts.push(literal);
    else yield [source, isAbsent ? null : item];
  }
  parts.push(isArray ? "]" : "}");
}

/**
 * Applies `toJSON` and unwraps primitives. Refuses objects whose content would be lost.
 * @param {unknown} value
 * @param {string} name
 * @returns {unknown}
 */
function plain(value, name) {
  if (typeof value !== "object" || value === null || value instanceof JsonNumber) return value;
  if ("toJSON" in value && typeof value.toJSON === "function") return value.toJSON(name);
  if (Reflect.get(JSON, "isRawJSON")?.(value)) return parse(JSON.stringify(value));
  if ([Map, Set, Promise, ArrayBuffer].some((type) => value instanceof type)) {
    throw new TypeError(`JSON has no ${value.constructor.name}: use an array or an object`);
  }
  const isBoxed = [Number, String, Boolean, BigInt].some((type) => value instanceof type);
  return isBoxed ? value.valueOf() : value;
}

/** @param {unknown} value */
function scalarText(value) {
  if (typeof value === "bigint" || value instanceof JsonNumber) return value.toString();
  if (typeof value === "number") {
    if (!Number.isFinite(value)) throw new TypeError(`JSON has no ${value}`);
    if (Object.is(value, -0)) return "-0";
    // Without an exponent it would be read as a bigint.
    if (Math.abs(value) > Number.MAX_SAFE_INTEGER) return value.toExponential();
  }
  const text = JSON.stringify(value);
  if (text === undefined) throw new TypeError("this value is no JSON");
  return text;
}

/** @param {string} literal */
function numberOf(literal) {
  const number = Number(literal);
  if (!/[.eE]/.test(literal)) return Number.isSafeInteger(number) ? number : BigInt(literal);
  // Rounding to the nearest float cannot change the exponent and keep the digits.
  const isExact = Number.isFinite(number) && digitsOf(String(number)) === digitsOf(literal);
  return isExact ? number : new JsonNumber(literal);
}

/** @param {string} literal */
function digitsOf(literal) {
  const mantissa = literal.split(/e/i)[0].replace(".", "");
  return mantissa.match(/[1-9](\d*[1-9])?/)?.[0];
}

/**
 * Makes an object of alternating names and values. `__proto__` is a name like any other.
 * @param {unknown[]} items
 * @returns {object}
 */
function objectOf(items) {
  const length = items.length / 2;
  return Object.fromEntries(Array.from({ length }, (_, at) => items.slice(2 * at, 2 * at + 2)));
}
