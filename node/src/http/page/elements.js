"use strict";

const byId = id => document.getElementById(id);

/** Makes an element. Strings among `children` become text, never markup. */
const make = (tag, attributes = {}, ...children) =>
  fill(document.createElement(tag), attributes, children);

/** Makes an element of a picture. */
const draw = (tag, attributes = {}, ...children) =>
  fill(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes, children);

function fill(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (name.startsWith("on")) {
      element.addEventListener(name.slice(2), value);
    } else if (value !== false && value !== null && value !== undefined) {
      element.setAttribute(name, value === true ? "" : value);
    }
  }
  element.append(...children.flat(Infinity).filter(child => child !== null && child !== undefined));
  return element;
}

/** Parts of a text; those in backquotes are commands. */
const withCommands = text =>
  text.split("`").map((part, at) => at % 2 === 1 ? make("code", {}, part) : part);

/** Changes a text only if it is another one: else screen readers would read it again. */
function say(element, text) {
  if (element.textContent !== text) element.textContent = text;
}

function duration(ms) {
  const seconds = Math.floor(ms / 1000);
  if (seconds < 60) return `${seconds} s`;
  if (seconds < 3600) return `${Math.floor(seconds / 60)} min`;
  const hours = Math.floor(seconds / 3600);
  return hours < 48 ? `${hours} h` : `${Math.floor(hours / 24)} days`;
}

function size(bytes) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  let at = 0;
  while (bytes >= 1024 && at + 1 < units.length) {
    bytes /= 1024;
    at += 1;
  }
  return `${at === 0 ? bytes : bytes.toFixed(1)} ${units[at]}`;
}

const counted = (count, thing) => `${count} ${thing}${count === 1 ? "" : "s"}`;

/** "n1, n2 and n3" */
const listed = names =>
  names.length < 2 ? names.join("") : `${names.slice(0, -1).join(", ")} and ${names.at(-1)}`;

/**
 * Asks this node. Throws an error whose message says what to do. Its `isRefusal` is true if the
 * request has surely changed nothing.
 */
async function ask(path, options = {}) {
  const token = sessionStorage.getItem("token");
  const headers = { ...options.headers };
  if (token) headers.Authorization = `Bearer ${token}`;
  let answer;
  let body;
  try {
    answer = await fetch(path, { ...options, headers, signal: AbortSignal.timeout(15000) });
    // The error of a proxy is no JSON.
    body = answer.ok ? await answer.json() : await answer.json().catch(() => ({}));
  } catch {
    throw new Error("This node does not answer.");
  }
  if (answer.ok) return body;
  const why = body.detail || `The node answered with status ${answer.status}.`;
  if (answer.status === 401 || body.right) {
    say(byId("refusal"), token ? why : "");
    byId("access").hidden = false;
  }
  const isRefusal = answer.status < 500 || body.outcome === "nothing-written";
  throw Object.assign(new Error(why), { isRefusal });
}
