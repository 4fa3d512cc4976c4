// @ts-check
// One HTTP exchange.
//
// `fetch` resolves the path segments "." and "..", even when they are escaped. It would request
// another resource than the bucket or key of that name. In Node, such paths go through `node:http`.

/**
 * @typedef {object} Message
 * @property {string} method
 * @property {Record<string, string>} headers
 * @property {string} [body]
 * @property {AbortSignal} signal
 */

/** @typedef {{ status: number, header: (name: string) => string | null, text: string }} Received */

/**
 * True if this runtime can request `path`.
 * @param {string} path
 */
export function canRequest(path) {
  // Deno and Bun imitate `node:http`, and need not leave a path alone.
  const isImitation = "Deno" in globalThis || "Bun" in globalThis;
  return (Boolean(globalThis.process?.versions?.node) && !isImitation) || !hasDotSegment(path);
}

/**
 * A proxy may repeat a PUT or DELETE, and hide that the first one has worked. So those travel as
 * a POST.
 * @type {typeof exchange}
 */
export async function exchangeOnce(origin, path, query, message) {
  if (message.method === "PUT" || message.method === "DELETE") {
    const headers = { ...message.headers, "Write-Method": message.method };
    return exchange(origin, path, query, { ...message, method: "POST", headers });
  }
  return exchange(origin, path, query, message);
}

/**
 * Sends a request, and reads the whole response.
 * @param {string} origin
 * @param {string} path
 * @param {URLSearchParams} query
 * @param {Message} message
 * @returns {Promise<Received>}
 */
export async function exchange(origin, path, query, message) {
  if (hasDotSegment(path)) return exchangeVerbatim(origin, `${path}?${query}`, message);
  const response = await fetch(`${origin}${path}?${query}`, message);
  const text = await response.text();
  return { status: response.status, header: (name) => response.headers.get(name), text };
}

/** @param {string} path */
function hasDotSegment(path) {
  return /\/\.\.?(\/|$)/.test(path);
}

/**
 * @param {string} origin
 * @param {string} path
 * @param {Message} message
 * @returns {Promise<Received>}
 */
async function exchangeVerbatim(origin, path, { method, headers, body, signal }) {
  // A computed name keeps bundlers for browsers from looking for the module.
  const name = origin.startsWith("https:") ? "node:https" : "node:http";
  /** @type {typeof import("node:http")} */
  const { request } = await import(/* webpackIgnore: true */ /* @vite-ignore */ name);
  /** @type {import("node:http").IncomingMessage} */
  const response = await new Promise((resolve, reject) => {
    request(origin, { path, method, headers, signal }, resolve).on("error", reject).end(body);
  });
  let text = "";
  for await (const part of response.setEncoding("utf8")) text += part;
  const header = (/** @type {string} */ field) =>
    response.headers[field.toLowerCase()]?.toString() ?? null;
  return { status: Number(response.statusCode), header, text };
}
