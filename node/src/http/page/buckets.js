// ---------------------------------------------------------------------------------------------
// Buckets and their keys, a page at a time

/**
 * What this file uses of the other scripts of the page.
 *
 * @typedef {object} Page
 * @property {(path: string) => Promise<any>} ask
 * @property {(id: string) => HTMLInputElement} byId
 * @property {(count: number, thing: string) => string} counted
 * @property {(wanted: {bucket: string, key: string}) => Promise<void>} lookUp
 * @property {(tag: string, attributes: object, ...children: unknown[]) => HTMLElement} make
 * @property {(bytes: number) => string} size
 * @property {(work: () => Promise<string | void>) => Promise<void>} tell
 */

/** @typedef { {name: string, keys: number, bytes: number, exact: boolean} } Size */
/** @typedef { Size & {conflicts: string} } Bucket */

/** @param {Page} page */
// eslint-disable-next-line no-unused-vars -- page.js calls it.
function startBrowser({ ask, byId, counted, lookUp, make, size, tell }) {
  /** Items that one click adds. */
  const BROWSED = 50;

  /** @type {(text: string, work: () => Promise<string | void>) => HTMLElement} */
  const button = (text, work) =>
    make("button", { type: "button", onclick: () => tell(work) }, text);

  /** The number of the latest listing of each list. An earlier one is dropped. */
  const browsing = new Map();

  /**
   * Fills the list `id` from the listing at `path`, or with `start` adds the next items to it.
   * `rows` makes the items of one response. Returns their number.
   *
   * @param {string} id
   * @param {string} path
   * @param {(page: any) => unknown[]} rows
   * @param {string | null} start
   */
  async function browse(id, path, rows, start = null) {
    const turn = browsing.set(id, (browsing.get(id) || 0) + 1).get(id);
    /** @type {HTMLElement[]} */
    const items = [];
    let next = start;
    do {
      const page = await ask(`${path}limit=${BROWSED}${next ? `&start=${next}` : ""}`);
      if (browsing.get(id) !== turn) return null;
      items.push(...rows(page).map(row => make("li", {}, row)));
      next = page.next;
    } while (next && items.length < BROWSED);
    const list = byId(id);
    if (start) list.lastChild?.remove();
    else list.replaceChildren();
    list.append(...items);
    const more = async () => void await browse(id, path, rows, next);
    if (next) list.append(make("li", {}, button("Show more", more)));
    if (start) items[0]?.querySelector("button")?.focus();
    return items.length;
  }

  /**
   * @param {string} bucket
   * @param {string} prefix
   */
  async function listKeys(bucket, prefix) {
    if (bucket === "") return "Type the name of a bucket, or list the buckets.";
    if (bucket === "." || bucket === "..") return "A browser cannot request it. Use starling list.";
    const path =
      `/v1/kv/${encodeURIComponent(bucket)}?keys_only=true&prefix=${encodeURIComponent(prefix)}&`;
    /** @param {Record<"key", string>} item */
    const row = ({ key }) => button(key, () => {
      byId("bucket").value = bucket;
      byId("key").value = key;
      return lookUp({ bucket, key });
    });
    const count = await browse("keys", path, page => page.items.map(row));
    return count === 0 ? `No key of ${bucket} begins with “${prefix}”.` : "";
  }

  async function listBuckets() {
    /** @param {Bucket} bucket */
    const row = ({ name, keys, bytes, exact, conflicts }) => [
      button(name, () => {
        byId("bucket").value = name;
        byId("key").value = "";
        return listKeys(name, "");
      }),
      ` ${exact ? "" : "about "}${counted(keys, "key")}, ${size(bytes)}, ${conflicts}`,
    ];
    const count = await browse("buckets", "/v1/buckets?", page => page.buckets.map(row));
    return count === 0 ? "No bucket has a key that you may read." : "";
  }

  byId("list-buckets").addEventListener("click", () => tell(listBuckets));
  byId("list-keys").addEventListener("click",
    () => tell(() => listKeys(byId("bucket").value, byId("key").value)));
}
