
// ---------------------------------------------------------------------------------------------
// Pictures. Colour is never the only sign: nodes that are away have a cross, and texts say it too.

const isAway = node => node.answers === "none";

/** Nodes up to which each one has its name in a picture. */
const NAMED = 16;

const short = (name, most) =>
  name.length > most ? `${name.slice(0, most / 2 - 1)}…${name.slice(1 - most / 2)}` : name;

/** The nodes in a circle. `found`: a key, whose partition has lines to the nodes that keep it. */
function ringPicture({ nodes, node: asked }, found) {
  const [x, y, radius, inner] = [180, 130, 92, 34];
  const point = (turn, from) =>
    [x + from * Math.sin(turn * 2 * Math.PI), y - from * Math.cos(turn * 2 * Math.PI)];
  const isLarge = nodes.length > 2 * NAMED;
  const mark = isLarge ? 3 : 8;
  const place = new Map(nodes.map((node, at) => [node.name, at / nodes.length]));
  const picture = draw("svg", { viewBox: "0 0 360 262", role: "img",
    "aria-label": `The ring with ${counted(nodes.length, "node")}` },
    draw("circle", { cx: x, cy: y, r: radius, class: "circle" }));
  const keepers = found ? [...found.copies, ...found.hints] : [];
  if (found) {
    const turn = (found.partition + 0.5) / found.partitions;
    const half = Math.max(0.5 / found.partitions, 0.012);
    const [from, to] = [point(turn - half, inner), point(turn + half, inner)];
    const arc = `M${from}A${inner},${inner} 0 0 1 ${to}`;
    picture.append(draw("circle", { cx: x, cy: y, r: inner, class: "circle" }));
    for (const { node, holds } of keepers) {
      if (!place.has(node)) continue;
      const [[x1, y1], [x2, y2]] = [point(turn, inner), point(place.get(node), radius)];
      const isLost = nodes.some(({ name, answers }) => name === node && answers === "none");
      const kind = isLost ? " lost" : holds === "hint" ? " hint" : "";
      picture.append(draw("line", { x1, y1, x2, y2, class: `way${kind}` }));
    }
    picture.append(draw("path", { d: arc, class: "part" }));
  }
  let [lastX, lastY] = [0, 0];
  for (const node of nodes) {
    const turn = place.get(node.name);
    const [cx, cy] = point(turn, radius);
    picture.append(draw("circle", { cx, cy, r: mark, class: isAway(node) ? "gone" : "up" }));
    if (isAway(node)) {
      const arm = mark / 2;
      const cross = `M${cx - arm},${cy - arm}l${mark},${mark}m0,${-mark}l${-mark},${mark}`;
      picture.append(draw("path", { d: cross, class: "cross" }));
    }
    if (node.name === asked) {
      picture.append(draw("circle", { cx, cy, r: mark + 3, class: "asked" }));
    }
    const isKeeper = keepers.some(keeper => keeper.node === node.name);
    if (nodes.length > NAMED && !isKeeper && !isAway(node) && node.name !== asked) continue;
    const [tx, ty] = point(turn, radius + mark + 8);
    // Names of neighbours would cover each other.
    if (isLarge && !isKeeper && Math.hypot(tx - lastX, ty - lastY) < 12) continue;
    [lastX, lastY] = [tx, ty];
    const side = Math.abs(tx - x) < 12 ? "middle" : tx > x ? "start" : "end";
    const down = (ty - y) / radius * 4 + 4;
    picture.append(draw("text", { x: tx, y: ty + down, "text-anchor": side },
      short(node.name, 12), draw("title", {}, node.name)));
  }
  return picture;
}

const SIGNS = { suspect: "?", down: "×", unreachable: "×", stopped: "×", unknown: "–" };

/** A row for each node that answers, a column for each that it may hear. */
function beliefPicture(nodes) {
  const isNamed = nodes.length <= NAMED;
  const left = isNamed ? 76 : 0;
  const top = isNamed ? 52 : 0;
  const cell = isNamed ? Math.min(34, 284 / nodes.length) : 360 / nodes.length;
  const side = cell * nodes.length;
  const picture = draw("svg", { role: "img", viewBox: `0 0 360 ${top + side + 1}`,
    class: isNamed ? null : "fine",
    "aria-label": "A row for each node, a column for each node that it may hear" },
    draw("rect", { x: left, y: top, width: side, height: side, class: "hears" }));
  const box = (row, column, width, kind, title) => draw("rect", { x: left + column * cell,
    y: top + row * cell, width: width * cell, height: cell, class: `cell ${kind}` },
    draw("title", {}, title));
  nodes.forEach((node, row) => {
    const middle = (row + 0.5) * cell;
    if (isNamed) {
      const turn = `translate(${left + middle + 3},${top - 5}) rotate(-45)`;
      picture.append(
        draw("text", { x: left - 6, y: top + middle + 4, "text-anchor": "end" },
          short(node.name, 10)),
        draw("text", { transform: turn }, short(node.name, 10)));
    }
    if (node.answers !== "report") {
      picture.append(box(row, 0, nodes.length, "silent", `${node.name} sent no report`));
      return;
    }
    nodes.forEach((other, column) => {
      const doubt = node.doubts && node.doubts[other.name];
      if (!doubt && !isNamed) return;
      const title = `${node.name} sees ${other.name} as ${doubt || "up"}`;
      picture.append(box(row, column, 1, doubt || "hears", title));
      if (doubt && isNamed) {
        picture.append(draw("text", { x: left + (column + 0.5) * cell, y: top + middle,
          class: "sign" }, SIGNS[doubt] || "?"));
      }
    });
  });
  return picture;
}

/** The same in words: for each node that is not up everywhere, which nodes think so. */
function beliefWords(nodes) {
  const lines = [];
  for (const { name } of nodes) {
    const byWord = new Map();
    for (const node of nodes) {
      const doubt = node.doubts && node.doubts[name];
      if (doubt) byWord.set(doubt, [...(byWord.get(doubt) || []), node.name]);
    }
    for (const [word, by] of byWord) {
      const who = by.length > 4 ? counted(by.length, "node") : listed(by);
      lines.push(`${name} is ${word} for ${who}.`);
    }
  }
  const silent = nodes.filter(node => node.answers !== "report").map(node => node.name);
  if (silent.length > 0 && silent.length <= 4) lines.push(`${listed(silent)} sent no report.`);
  return lines.length > 0 ? lines : ["Every node sees all others as up."];
}

/** A number over the time since the page was opened. */
function graph(title, samples, pick) {
  const most = Math.max(1, ...samples.map(pick));
  const [begin, end] = [samples[0].at, samples.at(-1).at];
  const x = sample => (sample.at - begin) / Math.max(1, end - begin) * 300;
  const points = samples.map(sample => `${x(sample)},${59 - pick(sample) / most * 54}`);
  const now = pick(samples.at(-1));
  return make("div", { class: "graph" },
    make("h3", {}, `${title}: ${now}`),
    draw("svg", { viewBox: "0 0 300 60", preserveAspectRatio: "none", role: "img",
      "aria-label": "The same over time" },
      draw("polygon", { points: `0,60 ${points.join(" ")} 300,60`, class: "under" }),
      draw("polyline", { points: points.join(" "), class: "curve" })),
    make("span", { class: "small" }, `the last ${duration(end - begin)}, at most ` +
      Math.max(...samples.map(pick))));
}
