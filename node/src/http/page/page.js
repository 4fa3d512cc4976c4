
// ---------------------------------------------------------------------------------------------
// The cluster

const EVERY_MS = 2000;

/** Samples that the graphs keep: 20 minutes. */
const SAMPLES_MAX = 600;

/** The last overview; `null`: none came yet. */
let overview = null;

const samples = [];

const sum = (nodes, count) => nodes.reduce((total, node) => total + count(node), 0);
const hintsOf = node => Object.values(node.hints || {}).reduce((total, count) => total + count, 0);
const leftAt = node => (node.to_receive || 0) + (node.to_give || 0) + (node.unverified || 0);

const sample = ({ nodes }, at) => ({ at, hints: sum(nodes, hintsOf), left: sum(nodes, leftAt) });

function showVerdict(kind, what, todo, others) {
  byId("verdict").className = `verdict ${kind}`;
  say(byId("what"), what);
  byId("todo").replaceChildren(...withCommands(todo));
  byId("others").replaceChildren(...others.map(text => make("li", {}, text)));
  document.title = `${what} – Starling`;
}

const sentence = ({ what, since_ms: since }) =>
  `${what}${since === null ? "" : `, for ${duration(since)}`}.`;

function showOverview() {
  const { cluster, node, version, findings, nodes, ring } = overview;
  const [worst, ...others] = findings;
  if (worst) {
    const since = worst.since_ms === null ? "" : `For ${duration(worst.since_ms)}. `;
    showVerdict("wrong", worst.what, since + worst.todo, others.map(sentence));
  } else {
    const holders = nodes.filter(node => node.holds_data).length;
    showVerdict("well", "All is well",
      `${counted(holders, "storage node")}, replication factor ${ring.copies}.`, []);
  }
  say(byId("about"), `Cluster ${cluster}, as ${node} sees it (version ${version})`);
  drawRing();
  showNodes(nodes);
  byId("beliefs").replaceChildren(beliefPicture(nodes),
    ...beliefWords(nodes).map(line => make("p", { class: "soft" }, line)));
  byId("healing").replaceChildren(
    graph("Pending hints", samples, sample => sample.hints),
    graph("Partitions to verify or rebalance", samples, sample => sample.left));
  showChange();
  document.documentElement.dataset.state = "ready";
}

function drawRing() {
  if (overview) byId("ring").replaceChildren(ringPicture(overview, found));
  if (!found) return say(byId("way"), "Type a key to see its partition and replicas.");
  const names = kept => kept.map(copy => copy.node);
  const hints = found.hints.length > 0 ? ` ${listed(names(found.hints))} ` +
    `${found.hints.length > 1 ? "keep" : "keeps"} a hint.` : "";
  say(byId("way"), `${found.bucket}/${found.key} has the token ${found.token}. That is in ` +
    `partition ${found.partition} of ${found.partitions}, which ${listed(names(found.copies))} ` +
    `should keep.${hints}`);
}

function stateOf(node) {
  const since = node.since_ms === null ? "" : ` for ${duration(node.since_ms)}`;
  if (isAway(node)) {
    const isKnown = !["up", "suspect"].includes(node.health);
    return (isKnown ? node.health : "no response") + since;
  }
  return node.health + since + (node.holds_data ? "" : ", holds no data");
}

function traffic(kind) {
  if (!kind) return "…";
  const { per_s: rate, p99_ms: p99 } = kind;
  const within = p99 === null ? "over 5 s" : p99 < 1 ? `${p99 * 1000} µs` : `${p99} ms`;
  return [`${rate >= 10 ? Math.round(rate) : rate}/s`,
    rate > 0 ? make("span", { class: "small" }, `p99 ${within}`) : null];
}

function showNodes(nodes) {
  const head = ["Node", "Reads", "Writes", "Data"];
  const row = node => make("tr", {},
    make("th", { scope: "row" },
      node.name === overview.node || !node.http ? node.name
        : make("a", { href: `${location.protocol}//${node.http}/` }, node.name),
      make("span", { class: "small" }, stateOf(node))),
    isAway(node) ? make("td", { class: "wrong", colspan: 3 }, "no response")
      : [make("td", {}, traffic(node.reads)), make("td", {}, traffic(node.writes)),
        make("td", {}, size(node.data_bytes || 0), make("span", { class: "small" },
          counted(node.held || 0, "partition")))]);
  const rest = byId("nodes").scrollTop;
  // A link that has the focus keeps it.
  const focused = byId("nodes").contains(document.activeElement)
    && document.activeElement.getAttribute("href");
  byId("nodes").replaceChildren(make("table", {},
    make("thead", {}, make("tr", {}, head.map(name => make("th", { scope: "col" }, name)))),
    make("tbody", {}, [...nodes.filter(isAway), ...nodes.filter(node => !isAway(node))]
      .map(row))));
  byId("nodes").scrollTop = rest;
  if (focused) {
    [...byId("nodes").querySelectorAll("a")]
      .find(link => link.getAttribute("href") === focused)?.focus();
  }
}

// ---------------------------------------------------------------------------------------------
// Changes of the ring

function showChange() {
  const { ring, nodes } = overview;
  const moving = nodes.filter(node => node.to_receive || node.to_give);
  const steps = moving.map(node => make("li", {}, `${node.name}: ` + [
    node.to_receive && `${counted(node.to_receive, "partition")} to receive`,
    node.to_give && `${counted(node.to_give, "partition")} to send`,
  ].filter(Boolean).join(", ")));
  const text = ring.open ? `Rebalancing is in progress. Clients are served meanwhile.` :
    `No rebalancing. Ring ${ring.number} has ${counted(ring.partitions, "partition")}.`;
  byId("change").replaceChildren(make("p", {}, text), make("ul", {}, steps));
  offerNodes();
}

/** Lists the nodes to which the chosen change can happen. */
function offerNodes() {
  const fits = {
    join: node => !node.holds_data && !isAway(node),
    leave: node => node.holds_data && !isAway(node),
    remove: node => node.holds_data && isAway(node),
  }[byId("action").value];
  const names = overview.nodes.filter(fits).map(node => node.name);
  const select = byId("node");
  const shown = [...select.options].map(option => option.value);
  if (names.length > 0 ? names.join("\n") === shown.join("\n") : select.textContent) return;
  const none = make("option", { value: "", disabled: true, selected: true }, "there is none now");
  select.replaceChildren(...names.length > 0 ? names.map(name => make("option", {}, name)) : [none]);
}

async function plan() {
  const [action, node] = [byId("action").value, byId("node").value];
  const planned = await ask("/v1/cluster/plan", {
    method: "POST", body: JSON.stringify({ [action]: [node] }),
  });
  const row = ({ name, now, then, receives_bytes: bytes }) => make("tr", {},
    make("th", { scope: "row" }, name), make("td", {}, `${now} → ${then}`),
    make("td", {}, bytes > 0 ? size(bytes) : "–"));
  const command = `starling cluster commit --after ${planned.after} --digest ${planned.digest} ` +
    `--${action} ${node} --node ${location.origin}`;
  return [
    make("table", {}, make("thead", {}, make("tr", {}, ["Node", "Partitions", "Receives"]
      .map(name => make("th", { scope: "col" }, name)))), make("tbody", {}, planned.nodes.map(row))),
    make("p", {}, "This page changes nothing. To do it, type:"),
    make("pre", {}, command),
  ];
}

/** The number of the latest choice. The plan of an earlier one has the command for another node. */
let choices = 0;

function forgetPlan() {
  choices += 1;
  byId("planned").replaceChildren();
}

byId("action").addEventListener("change", () => overview && offerNodes());
byId("plan").addEventListener("change", forgetPlan);
byId("plan").addEventListener("submit", async event => {
  event.preventDefault();
  forgetPlan();
  const turn = choices;
  const shown = await plan().catch(error => [make("p", {}, error.message)]);
  if (turn === choices) byId("planned").replaceChildren(...shown);
});

// ---------------------------------------------------------------------------------------------

let timer = 0;

/** Asks for the overview now, and then again and again. */
async function look() {
  clearTimeout(timer);
  try {
    overview = await ask("/v1/cluster/overview");
    samples.push(sample(overview, Date.now()));
    if (samples.length > SAMPLES_MAX) samples.shift();
    showOverview();
  } catch (error) {
    const others = overview ? overview.nodes.filter(node => !isAway(node) && node.http
      && node.name !== overview.node).map(node => `${node.name}: ${node.http}`) : [];
    const needsToken = !byId("access").hidden;
    const what = needsToken ? "This cluster needs an access token" : error.message;
    showVerdict(needsToken ? "less" : "wrong", what,
      others.length > 0 ? "Open the page of another node:" : "", others);
    if (needsToken) return;
  }
  timer = setTimeout(look, document.hidden ? 5 * EVERY_MS : EVERY_MS);
}

byId("access").addEventListener("submit", event => {
  event.preventDefault();
  sessionStorage.setItem("token", byId("token").value.trim());
  byId("access").hidden = true;
  look();
});

const film = byId("film");
if (film) {
  play(JSON.parse(film.textContent));
} else {
  document.addEventListener("visibilitychange", () => document.hidden || look());
  look();
}
startBrowser({ ask, byId, counted, lookUp, make, size, tell });
