
// ---------------------------------------------------------------------------------------------
// One key: where it lives, what each replica holds, and how a conflict is settled

/** The key that is shown; `null`: none. */
let found = null;

function pathOf({ bucket, key }) {
  // A browser resolves these as parts of the path, even when they are escaped.
  if ([bucket, key].some(name => name === "." || name === "..")) {
    throw new Error('A browser cannot request the names "." and "..". Use starling get.');
  }
  return `${encodeURIComponent(bucket)}/${encodeURIComponent(key)}`;
}

/** The number of the latest lookup. The response to an earlier one is dropped. */
let lookups = 0;

/** Shows the copies of a key, with its buttons; `null`: no key. */
function showKey(copies) {
  found = copies;
  byId("answer").replaceChildren(...copies ? answerOf(copies) : []);
  byId("copies").replaceChildren(...!copies ? [] : [
    make("h3", {}, "Each replica’s own copy, before this read"),
    make("div", { class: "cards" }, [...copies.copies, ...copies.hints].map(copyCard)),
  ]);
  drawRing();
}

/** Shows a key. Until it has, and if it fails, no other key is shown that could pass for it. */
async function lookUp(wanted) {
  lookups += 1;
  const turn = lookups;
  showKey(null);
  byId("answer").setAttribute("aria-busy", "true");
  try {
    const copies = await ask(`/v1/cluster/copies/${pathOf(wanted)}`);
    if (turn === lookups) showKey(copies);
  } finally {
    if (turn === lookups) byId("answer").removeAttribute("aria-busy");
  }
}

/** Values that are nested deeper are shown without indentation, which would fill the page. */
const INDENTS_MAX = 20;

/** Splits valid JSON into tokens. Values are never parsed, since that would round numbers. */
const jsonTokens = text => text.match(/"[^"\\]*(?:\\.[^"\\]*)*"|[[\]{},:]|[^\s[\]{},:]+/g);

const opensJson = token => token === "[" || token === "{";
const closesJson = token => token === "]" || token === "}";

/** Text of the value as it is stored, with line breaks where that is easier to read. */
function pretty(text) {
  if (text.length < 60) return text;
  let shown = "";
  let depth = 0;
  let last = "";
  for (const token of jsonTokens(text)) {
    if (closesJson(token)) depth -= 1;
    if (last === "," || opensJson(last) !== closesJson(token)) shown += `\n${"  ".repeat(depth)}`;
    shown += token === ":" ? ": " : token;
    if (opensJson(token)) depth += 1;
    if (depth > INDENTS_MAX) return text;
    last = token;
  }
  return shown;
}

/** The items of a JSON array, or the fields of an object, each as a list of tokens. */
function jsonMembers(text) {
  const members = [[]];
  let depth = 0;
  for (const token of jsonTokens(text).slice(1, -1)) {
    if (opensJson(token)) depth += 1;
    if (closesJson(token)) depth -= 1;
    if (token === "," && depth === 0) members.push([]);
    else members.at(-1).push(token);
  }
  return members.filter(tokens => tokens.length > 0);
}

const valueText = value =>
  value.deleted ? make("p", {}, "Deleted.") : make("pre", {}, pretty(value.text));

const inUtc = at => `${at.replace("T", " ").replace(/\..*/, "")} UTC`;

const written = ({ written_at: at, expires_at: until }) => make("span", { class: "small" },
  `written ${inUtc(at)}${until ? `, expires ${inUtc(until)}` : ""}`);

/** When the last of these values expires; `null`: one of them never does. */
function latestExpiry(values) {
  const times = values.filter(value => !value.deleted).map(value => value.expires_at);
  return times.every(Boolean) ? times.sort().at(-1) : null;
}

function copyCard({ node, holds, values, is_answer: isAnswer }) {
  const state = {
    object: isAnswer ? "the same as the answer" : "differs from the answer",
    hint: "keeps this as a hint for a replica that is away",
    nothing: "holds nothing",
    unverified: "is being compared, and does not count yet",
    away: "does not answer",
  }[holds];
  const kind = holds === "object" ? (isAnswer ? "" : " differs") : " lacks";
  return make("div", { class: `card${kind}` }, make("h3", {}, node),
    make("span", { class: "small" }, state),
    (values || []).map(value => [valueText(value), written(value)]));
}

/** The merged answer. If it has several values, each can be kept by a click. */
function answerOf({ bucket, key, answer }) {
  if (answer.problem) return [make("p", {}, answer.problem)];
  const { values, context } = answer;
  const shown = { bucket, key, context };
  if (values.length === 0) return [make("p", {}, "There is no such key.")];
  if (values.length === 1) return [make("h3", {}, "The answer"), valueText(values[0])];
  const keep = value => make("div", { class: "card" }, valueText(value), written(value),
    make("button", { type: "button", onclick: () => settle(shown, value) },
      value.deleted ? "Keep it deleted" : "Keep this value"));
  const text = make("textarea", { id: "merged", spellcheck: "false" }, merged(values));
  return [
    make("h3", {}, `A conflict: ${values.length} writes did not see each other`),
    make("p", { class: "soft" }, `What you choose replaces exactly these values of ${bucket}/` +
      `${key}. A value that is written meanwhile stays.`),
    make("div", { class: "cards" }, values.map(keep)),
    make("label", { for: "merged" }, "Or write one value in place of all:"),
    text,
    make("div", {}, make("button", { type: "button",
      onclick: () => settle(shown, { text: text.value, expires_at: latestExpiry(values) }) },
    "Write this value")),
  ];
}

/** A first draft: all items of lists, all fields of objects. Else the first value. */
function merged(values) {
  const texts = values.filter(value => !value.deleted).map(value => value.text);
  const allBegin = bracket => texts.every(text => text.trimStart().startsWith(bracket));
  const members = texts.flatMap(jsonMembers);
  if (allBegin("[")) return `[${[...new Set(members.map(item => item.join("")))].join(",")}]`;
  if (!allBegin("{")) return texts[0];
  const fields = new Map(members.map(field => [JSON.parse(field[0]), field.join("")]));
  return `{${[...fields.values()].join(",")}}`;
}

/** Writes the value with its expiry, to the key and with the context that its button showed. */
async function settle({ bucket, key, context }, value) {
  const name = `${bucket}/${key}`;
  const turn = lookups;
  // A second click would be a second write with the same context, and so a new conflict.
  const buttons = [...byId("answer").querySelectorAll("button")];
  for (const button of buttons) button.disabled = true;
  say(byId("told"), "");
  let outcome = `${name} was written.`;
  let isWritten = true;
  try {
    // A proxy may repeat a PUT or DELETE, but not a POST.
    await ask(`/v1/kv/${pathOf({ bucket, key })}`, {
      method: "POST",
      headers: {
        "Write-Method": value.deleted ? "DELETE" : "PUT",
        "Causal-Context": context,
        ...(value.expires_at ? { "Expires-At": value.expires_at } : {}),
      },
      ...(value.deleted ? {} : { body: value.text }),
    });
  } catch (error) {
    if (error.isRefusal) {
      for (const button of buttons) button.disabled = false;
      return report(`${name} is unchanged: ${error.message}`);
    }
    outcome = `The write to ${name} was not confirmed, and may have taken effect.`;
    isWritten = false;
  }

  // The user may have gone on to another key.
  if (turn !== lookups) return report(outcome);
  const problem = await lookUp({ bucket, key }).catch(error => error.message);
  if (turn + 1 !== lookups) return report(outcome);
  const values = found?.answer.values;
  if (problem || !values) return report(`${outcome} It cannot be read now: look it up later.`);
  if (!isWritten) return report(`${outcome} This is what the key has now.`);
  return report(stateAfterWrite(values));
}

function stateAfterWrite(values) {
  if (values.length > 1) {
    return "Written. Another write came meanwhile, so there are several values again.";
  }
  if (values.every(value => value.deleted)) return "Written. The key is deleted, or has expired.";
  return "Settled: the key has one value.";
}

function report(text) {
  say(byId("told"), text);
  byId("told").focus();
}

/** The number of the latest call of `tell`. The text of an earlier one is dropped. */
let tellings = 0;

/** Does something that the user asked for, and shows the text that it returns, or its error. */
async function tell(work) {
  tellings += 1;
  const turn = tellings;
  say(byId("told"), "");
  let text;
  try {
    text = await work() || "";
  } catch (error) {
    text = error.message;
  }
  // An empty text would hide the outcome of a write that has ended meanwhile.
  if (turn === tellings && text) say(byId("told"), text);
}

async function listConflicts() {
  const { conflicts } = await ask("/v1/cluster/conflicts?limit=20");
  const show = conflict => () => tell(() => {
    byId("bucket").value = conflict.bucket;
    byId("key").value = conflict.key;
    return lookUp(conflict);
  });
  byId("conflicts").replaceChildren(...conflicts.map(conflict => make("li", {},
    make("button", { type: "button", onclick: show(conflict) },
      `${conflict.bucket}/${conflict.key}`),
    ` ${counted(conflict.siblings, "value")}`)));
  const rest = "Each node lists its own share of the keys; starling conflicts lists all.";
  return conflicts.length === 0 ? `This node found none. ${rest}` : rest;
}

byId("find").addEventListener("submit", event => {
  event.preventDefault();
  tell(() => lookUp({ bucket: byId("bucket").value, key: byId("key").value }));
});
byId("list").addEventListener("click", () => tell(listConflicts));
