"use strict";

const root = document.documentElement;
window.addEventListener("error", event => {
  root.dataset.state = "error";
  document.getElementById("error").textContent = `This page has a bug: ${event.message}`;
});

const data = JSON.parse(document.getElementById("data").textContent);

/** Makes an element. Strings among `children` become text, never markup. */
function make(tag, attributes = {}, ...children) {
  const element = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) {
    if (name.startsWith("on")) {
      element.addEventListener(name.slice(2), value);
    } else if (value !== false && value !== null) {
      element.setAttribute(name, value === true ? "" : value);
    }
  }
  element.append(...children.filter(child => child !== null));
  return element;
}

const seconds = us => `${(us / 1e6).toFixed(3)} s`;
const items = texts => make("ul", {}, ...texts.map(text => make("li", {}, text)));

// ---------------------------------------------------------------------------------------------
// The verdict, and the plan

function verdict() {
  const more = data.findings.length;
  return make("header", { class: data.is_ok ? "verdict ok" : "verdict" },
    make("h1", {}, data.sentence),
    data.invariant && make("p", {}, make("b", {}, "Violated invariant "), data.invariant),
    ...data.details.map(text => make(text.includes("\n") ? "pre" : "p", { class: "soft" }, text)),
    data.story && data.story.length > 0
      ? make("details", {}, make("summary", {}, "The requests that prove it"),
        make("pre", {}, data.story.join("\n")))
      : null,
    more > 0
      ? make("details", {}, make("summary", {}, `${more} more finding${more > 1 ? "s" : ""}`),
        items(data.findings))
      : null);
}

/** Lost writes, last output and the ends of log files. */
function evidence() {
  if (data.evidence.length === 0) return null;
  const line = text =>
    make("span", { class: text.match(/^ *[\d.]+ s {2}(lost|ack) /)?.[1] ?? null }, `${text}\n`);
  return make("section", { class: "evidence" }, make("h2", {}, "Evidence"),
    ...data.evidence.flatMap(({ title, lines }) => [
      make("h3", {}, title[0].toUpperCase() + title.slice(1)), make("pre", {}, ...lines.map(line)),
    ]));
}

/** The sign and the meaning of what can come of a fault in `explore`. */
const OUTCOMES = {
  passed: ["✓", "the run passes"],
  failed: ["✗", "the run fails"],
  alike: ["✗", "not run: it leaves the same state as a fault that fails"],
  known: ["✗", "the run fails in a way that is listed as known"],
  inconclusive: ["?", "nothing fails, but the test that met the fault has no verdict"],
  represented: ["=", "not run: another fault stands for it"],
  not_begun: ["–", "the fault could not begin"],
  other_shard: ["–", "not run: it is in another shard"],
  untried: ["–", "not run: the search stopped before it"],
};

/** The messages around the failure, as a sequence diagram. */
function sequence() {
  const { about, lanes, rows } = data.sequence;
  if (rows.length === 0) return null;
  const connections = [...new Set(rows.filter(row => row.lanes).map(row => row.flow[0]))];
  const arrow = ([from, to], [connection]) => make("span", {
    class: `arrow ${["left", "self", "right"][Math.sign(to - from) + 1]}`,
    style: `--first:${Math.min(from, to)};--length:${Math.abs(from - to)};` +
      `color:var(--group-${connections.indexOf(connection) % 4})`,
    role: "img",
    "aria-label": `${lanes[from]} to ${lanes[to]}`,
  });
  const mark = ({ label, sentence, outcome }) => make("span",
    { class: outcome, title: `${sentence} (${OUTCOMES[outcome][1]})` },
    `${OUTCOMES[outcome][0]} ${label}`);
  const row = ({ at_ns: at, lanes: ends, flow, text, fate, tone, marks }) => make("li",
    { class: `${tone} ${ends ? "" : "note"} ${fate ? "late" : ""}`, tabindex: 0 },
    make("span", { class: "soft when" }, seconds(at / 1000)),
    make("span", { class: "lanes" }, ends && arrow(ends, flow)),
    make("code", { class: flow[1] && "soft" }, fate ? make("b", {}, `${fate} `) : null, text),
    marks.length > 0 ? make("span", { class: "marks" }, ...marks.map(mark)) : null);
  return make("section", {},
    make("h2", {}, data.diagram ? "Messages" : "Steps"),
    make("p", { class: "soft" }, `${about} A connection keeps its color. Click on a long text.`),
    legendOfMarks(rows.flatMap(one => one.marks)),
    make("ol", { class: "sequence", style: `--lanes:${lanes.length}` },
      make("li", { class: "names" }, make("span"),
        make("span", {}, ...lanes.map(name => make("b", {}, name)))),
      ...rows.map(row)));
}

/** Says what the signs and the labels of `marks` mean. */
function legendOfMarks(marks) {
  if (marks.length === 0) return null;
  const entry = (name, look, meaning) => [make("dt", { class: look }, name), make("dd", {}, meaning)];
  const signs = Object.entries(OUTCOMES)
    .filter(([outcome]) => marks.some(mark => mark.outcome === outcome))
    .flatMap(([outcome, [sign, meaning]]) => entry(sign, outcome, meaning));
  const labels = [...new Set(marks.map(mark => mark.label))].flatMap(label =>
    entry(label, "", `such as: ${marks.find(mark => mark.label === label).sentence}`));
  return make("details", { class: "legend", open: "" }, make("summary", {}, "Legend"),
    make("dl", { class: "marks" }, ...signs, ...labels));
}

/** The faults that are listed at once. */
const FAULTS_SHOWN = 8;

function needed() {
  const fault = ([what, begins, length]) =>
    make("li", {}, make("b", {}, what), make("span", { class: "soft" },
      ` · ${begins}${length < 0.05 ? "" : `, for ${length.toFixed(1)} s`}`));
  return make("section", {},
    make("h2", {}, data.is_minimal ? "Minimized plan" : "The plan"),
    data.is_minimal
      ? make("p", { class: "soft" }, "Shrinking has removed what it could.")
      : null,
    make("div", { class: "columns" },
      make("div", {},
        make("h3", {}, `Faults (${data.faults.length})`),
        data.faults.length > 0
          ? make("ul", {}, ...data.faults.slice(0, FAULTS_SHOWN).map(fault))
          : make("p", {}, "None."),
        data.faults.length > FAULTS_SHOWN
          ? make("details", {}, make("summary", {}, "The other faults"),
            make("ul", {}, ...data.faults.slice(FAULTS_SHOWN).map(fault)))
          : null,
        ...data.requests.length > 0 ? [make("h3", {}, "Requests"), items(data.requests)] : []),
      make("div", {}, make("h3", {}, "Settings"), items(data.settings))));
}

// ---------------------------------------------------------------------------------------------
// Requests that no order explains

function counterexample() {
  const rows = data.counterexample;
  if (rows.length === 0) return null;
  // Only the order of moments matters, so each gets one column.
  const ends = rows.flatMap(row => [row.from_ns, row.to_ns]).filter(at => at !== null);
  const moments = [...new Set(ends)].sort((one, other) => one - other);
  const share = at => (at === null ? moments.length : moments.indexOf(at)) / moments.length * 100;
  const row = ({ who, from_ns: from, to_ns: to, text, note, is_wrong: isWrong }) =>
    make("li", { class: isWrong ? "wrong" : null },
      make("b", {}, who),
      make("span", { class: "span" }, make("span", {
        class: to === null ? "open" : null,
        style: `left:${share(from)}%;width:${share(to) - share(from)}%`,
        title: `${seconds(from / 1000)} to ${to === null ? "unknown" : seconds(to / 1000)}`,
      })),
      make("span", {}, text, make("span", { class: "soft" }, ` · ${note}`)));
  return make("section", {}, make("h2", {}, "Counterexample"),
    make("p", { class: "soft" }, "Each request takes effect at one moment within its bar. A bar " +
      "that fades has an unknown outcome. No order gives the red request its response."),
    make("ol", { class: "counterexample" }, ...rows.map(row)));
}

// ---------------------------------------------------------------------------------------------
// The life of the writes

function life() {
  if (data.life.length === 0) return null;
  const section = make("section", {},
    make("h2", {}, data.key ? `What happened to ${data.key}` : "What happened"));
  section.append(make("p", { class: "soft" },
    data.about_life, data.has_trace ? " Click on a line to see that moment in the diagram." : ""));
  const step = ({ t, who, text, tone }) => make("li", {}, make("button", {
    class: tone,
    disabled: !data.has_trace,
    onclick: () => {
      diagram.show(t / 1000);
      jump(t);
    },
  }, make("span", { class: "when" }, seconds(t / 1000)),
    make("span", { class: "who" }, who), make("span", {}, text)));
  section.append(make("ol", { class: "life" }, ...data.life.map(step)));
  return section;
}

// ---------------------------------------------------------------------------------------------
// Beliefs, the nearest passing run, commands

function beliefs() {
  if (data.beliefs === null) return null;
  const { end } = data.diagram;
  const place = (from, to) => `left:${from / end * 100}%;width:${(to - from) / end * 100}%`;
  const row = ({ observer, subject, beliefs: changes, truth }) => {
    const run = make("div", { class: "run" },
      ...truth.map(([from, to, text]) => make("span", {
        class: "truth", style: place(from, to),
        title: `${text}, ${seconds(from)} to ${seconds(to)}`,
      })),
      ...changes.map(([from, state], at) => {
        const to = at + 1 < changes.length ? changes[at + 1][0] : end;
        return state === "none" ? null : make("span", {
          class: `state ${state}`, style: place(from, to),
          title: `${observer} takes ${subject} for ${state}, ${seconds(from)} to ${seconds(to)}`,
        });
      }));
    return make("div", { class: "belief" }, make("span", {}, `${observer} about ${subject}`),
      make("div", { class: "track" }, run));
  };
  const legend = [["good", "up"], ["group-2", "suspect"], ["bad", "down"],
    ["group-3", "unreachable or stopped"], ["band", "truth: a fault between them"]];
  diagram.follower = make("section", {},
    make("h2", {}, "Failure detection"),
    data.beliefs.length === 0
      ? make("p", {}, "No node suspected another.")
      : make("div", {},
        make("div", { class: "bar soft" }, ...legend.map(([color, text]) => make("label", {},
          make("span", { class: "swatch", style: `background:var(--${color})` }), text))),
        ...data.beliefs.map(row),
        make("p", { class: "soft" }, "The time is that of the diagram above, and moves with it. " +
          "Pairs that never suspected each other are left out.")));
  return diagram.follower;
}

/** The frame with the page that nodes serve; `null`: there is no film. */
let player = null;

/** Shows the moment `t` in it. */
const jump = t => player?.contentWindow.postMessage({ at_ms: t / 1e6 }, "*");

function operators() {
  if (!data.player) return null;
  const begin = data.life[0]?.t ?? 0;
  player = make("iframe", {
    class: "player", srcdoc: data.player, title: "The page of a node", onload: () => jump(begin),
  });
  return make("section", {}, make("h2", {}, "What operators would have seen"),
    make("p", { class: "soft" }, "The page that each node serves, over the time of this run."),
    player);
}

function difference() {
  const section = make("section", {}, make("h2", {}, "Where a passing run differs"));
  if (data.is_ok) return null;
  if (data.difference === null) {
    section.append(make("p", {}, data.faults.length === 0 ? "This run fails without any fault, so " +
      "there is none to leave out." : "No run with fewer faults passed, as far as was tried."));
    return section;
  }
  const side = (title, lines) => make("div", {}, make("h3", {}, title),
    make("ol", { class: "events" }, ...lines.map(({ t, who, text, same }, at) => make("li", {
      class: same ? "same" : at === 0 || lines[at - 1].same ? "first" : null,
    }, make("span", { class: "soft" }, seconds(t / 1000)), make("b", {}, who), text))));
  section.append(make("p", {}, "The same plan passes without this: ",
    make("b", {}, data.difference.without), ". Until the marked lines, both runs are the same."));
  for (const { of, failing, passing } of data.difference.found) {
    section.append(make("h3", {}, `In ${of}`), make("div", { class: "sides" },
      side("this run, which fails", failing), side("the run that passes", passing)));
  }
  return section;
}

function commands() {
  const copy = (text, button) => {
    const done = () => { button.textContent = "Copied"; };
    const code = button.parentElement.querySelector("code");
    const select = () => getSelection().selectAllChildren(code);
    navigator.clipboard ? navigator.clipboard.writeText(text).then(done, select) : select();
  };
  return make("section", {}, make("h2", {}, "What to do next"),
    ...data.commands.map(([what, command]) => make("div", { class: "command" },
      make("button", { onclick: event => copy(command, event.target) }, "Copy"),
      make("code", {}, command), make("span", { class: "soft" }, what))));
}

/** Makes an SVG element. Strings among `children` become text. */
function shape(tag, attributes, ...children) {
  const element = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, `${value}`);
  element.append(...children);
  return element;
}

/** The share of other futures that fail, over time, and the events at which it rises. */
function causality() {
  const { about, shares, rises } = data.causality;
  if (about === "") return null;
  const section = make("section", { class: "causality" }, make("h2", {}, "When it became likely"),
    make("p", { class: "soft" }, about));
  if (shares.length < 2) return section;
  // Nothing changes while the run heals, so most of that is cut off.
  const isCertain = shares.at(-2)[1] === 100 && shares.length > 3;
  const end = Math.min(shares.at(-1)[0], isCertain ? shares.at(-2)[0] * 1.15 : Infinity);
  const x = ns => 50 + 900 * Math.min(ns / end, 1);
  const y = percent => 190 - 1.6 * percent;
  let numberX = 0;
  section.append(shape("svg", { viewBox: "0 0 1000 220", role: "img", "aria-label": about },
    ...[0, 50, 100].flatMap(percent => [
      shape("line", { x1: x(0), x2: x(end), y1: y(percent), y2: y(percent) }),
      shape("text", { x: 22, y: y(percent) + 4 }, `${percent} %`),
    ]),
    ...[0, 1, 2, 3, 4].map(at => shape("text", { x: x(end * at / 4), y: 212 },
      seconds(end * at / 4e3))),
    ...rises.flatMap(({ from_ns, to_ns }, at) => {
      numberX = Math.max(numberX + 14, x(to_ns));
      return [
        shape("rect", { x: x(from_ns) - 4, width: x(to_ns) - x(from_ns) + 8, y: 24, height: 166 }),
        shape("text", { x: numberX, y: 16 }, `${at + 1}`),
      ];
    }),
    shape("polyline",
      { points: shares.map(([ns, percent]) => `${x(ns)},${y(percent)}`).join(" ") }),
    ...shares.map(([ns, percent]) => shape("circle", { cx: x(ns), cy: y(percent), r: 3 },
      shape("title", {}, `${percent} % from ${seconds(ns / 1e3)} on`)))),
  make("ol", {}, ...rises.map(({ title, events }) => make("li", {}, title, items(events)))));
  return section;
}

/** The diagram, which other parts move. */
let diagram = null;

/** Builds the page. */
function show() {
  // The page of a search has no single run to draw.
  if (!data.diagram) {
    const sections = [verdict(), sequence(), data.commands.length > 0 ? commands() : null];
    document.getElementById("page").append(...sections.filter(section => section !== null));
    root.dataset.state = "ready";
    return;
  }
  diagram = new Diagram(data.diagram);
  const story = data.has_trace
    ? [counterexample(), life(), diagram.element, beliefs(), operators(), difference()]
    : [life() ?? make("p", {}, "This run has left no events. The commands below help.")];
  const sections = [
    verdict(), evidence(), sequence(), needed(), causality(), ...story, commands(),
  ];
  document.getElementById("page").append(...sections.filter(section => section !== null));
  diagram.draw();
  root.dataset.state = "ready";
}
