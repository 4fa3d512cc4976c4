"use strict";

/** The groups that are hidden at first: they are many, and seldom matter. */
const HIDDEN_AT_FIRST = ["storage", "disk calls", "connections"];
const LANE_PX = 34;
const FAULT_PX = 16;
const AXIS_PX = 22;
const LABEL_PX = 62;
const SORTS = { 1: "opens a connection", 3: "data", 5: "refuses a connection", 6: "gossip" };

class Diagram {
  constructor(source) {
    this.source = source;
    this.unpack();
    this.stackFaults();
    this.hidden = new Set(HIDDEN_AT_FIRST.map(name => source.groups.indexOf(name)));
    this.showsMessages = true;
    this.key = source.keys.indexOf(data.key);
    this.chosen = null;
    this.build();
    this.filter();
    this.showLife();
  }

  /** Turns the flat lists, whose times are differences, into columns with times. */
  unpack() {
    const { events, messages } = this.source;
    const column = (from, width, at) =>
      Float64Array.from({ length: from.length / width }, (_, row) => from[row * width + at]);
    const sum = times => {
      for (let at = 1; at < times.length; at += 1) times[at] += times[at - 1];
      return times;
    };
    this.events = { at: sum(column(events, 3, 0)), lane: column(events, 3, 1),
      text: column(events, 3, 2) };
    this.messages = { at: sum(column(messages, 6, 0)), from: column(messages, 6, 1),
      to: column(messages, 6, 2), took: column(messages, 6, 3), bytes: column(messages, 6, 4),
      sort: column(messages, 6, 5) };
  }

  /** Gives faults that overlap rows of their own in the first lane. */
  stackFaults() {
    const free = [];
    this.faults = this.source.bands.filter(([lane]) => lane === 0)
      .sort((one, other) => one[1] - other[1])
      .map(([, from, to, text]) => {
        let row = free.findIndex(end => end <= from);
        if (row < 0) row = free.length;
        // Short faults get some room for their words.
        free[row] = Math.max(to, from + this.source.end * 0.15);
        return { from, to, text, row };
      });
    this.top = Math.max(free.length, 1) * FAULT_PX + 6;
  }

  build() {
    const { groups, keys } = this.source;
    const swatch = at => make("span", { class: "swatch", style: `background:var(--group-${at})` });
    const toggle = (name, on, change, mark) => make("label", {}, make("input", {
      type: "checkbox", checked: on, onchange: event => change(event.target.checked),
    }), mark, name);
    const switches = groups.map((name, at) => toggle(name, !this.hidden.has(at), on => {
      on ? this.hidden.delete(at) : this.hidden.add(at);
      this.filter();
    }, swatch(at)));
    const messages = toggle("messages", true, on => {
      this.showsMessages = on;
      this.filter();
    }, make("span", { class: "swatch", style: "background:var(--message)" }));
    const choice = make("select", { "aria-label": "Key", onchange: event => {
      this.key = Number(event.target.value);
      this.filter();
    } }, make("option", { value: -1 }, "all keys"),
    ...keys.map((key, at) => make("option", { value: at, selected: at === this.key }, key)));
    const button = (text, label, act) => make("button", { onclick: act, title: label }, text);
    this.canvas = make("canvas", { tabindex: 0, role: "application",
      "aria-label": "Space-time diagram. Plus and minus zoom, arrows move, N and P choose events.",
      style: `height:${this.bottom + AXIS_PX}px` });
    this.told = make("div", { id: "told", "aria-live": "polite" }, make("p", { class: "soft" },
      "Click on anything to read it here. Drag moves. The wheel zooms with Ctrl, or once the " +
      "diagram has the focus. Keys: + − zoom, ← → move, N and P step through events, 0 shows " +
      "the whole run."));
    this.element = make("section", {},
      make("h2", {}, "Timeline"),
      make("p", { class: "soft" },
        "Time runs to the right, and each lane is a machine. Lines are messages, bars in the " +
        "lanes of clients are requests (red: they prove the failure), grey lanes are down or " +
        "paused."),
      this.source.left_out > 0
        ? make("p", {}, `${this.source.left_out} events and messages are left out: those ` +
          "furthest in time from events of the failing key.")
        : null,
      make("div", { class: "bar" }, choice, ...switches, messages),
      this.canvas,
      make("div", { class: "bar" },
        button("−", "Zoom out", () => this.zoom(2)),
        button("+", "Zoom in", () => this.zoom(0.5)),
        button("Whole run", "Key 0", () => this.view(0, this.source.end)),
        data.life.length > 0
          ? button("The story", "From its first to its last step", () => this.showLife())
          : null),
      this.told);
    this.listen();
  }

  listen() {
    const { canvas } = this;
    canvas.addEventListener("wheel", event => {
      // Else the page could not be scrolled past the diagram.
      if (!event.ctrlKey && document.activeElement !== canvas) return;
      event.preventDefault();
      this.zoom(Math.exp(event.deltaY / 300), this.timeAt(event.offsetX));
    }, { passive: false });
    let drag = null;
    canvas.addEventListener("pointerdown", event => {
      drag = { x: event.offsetX, from: this.from, to: this.to, moved: false };
      canvas.setPointerCapture(event.pointerId);
    });
    canvas.addEventListener("pointermove", event => {
      if (!drag) return;
      const px = event.offsetX - drag.x;
      drag.moved ||= Math.abs(px) > 4;
      if (drag.moved) {
        const by = -px / this.width * (drag.to - drag.from);
        this.view(drag.from + by, drag.to + by);
      }
    });
    canvas.addEventListener("pointerup", event => {
      if (drag && !drag.moved) this.choose(event.offsetX, event.offsetY);
      drag = null;
    });
    canvas.addEventListener("pointercancel", () => { drag = null; });
    canvas.addEventListener("keydown", event => {
      const step = (this.to - this.from) / 5;
      const acts = {
        "+": () => this.zoom(0.5), "=": () => this.zoom(0.5), "-": () => this.zoom(2),
        ArrowLeft: () => this.view(this.from - step, this.to - step),
        ArrowRight: () => this.view(this.from + step, this.to + step),
        0: () => this.view(0, this.source.end),
        n: () => this.next(1), p: () => this.next(-1),
      };
      if (acts[event.key] && !event.ctrlKey && !event.metaKey) {
        event.preventDefault();
        acts[event.key]();
      }
    });
    new ResizeObserver(() => this.draw()).observe(canvas);
    matchMedia("(prefers-color-scheme: dark)").addEventListener("change", () => this.draw());
  }

  // What is shown

  /** Works out which events, messages and requests pass the switches. */
  filter() {
    const { texts, groups } = this.source;
    const aside = new Set(["members", "processes"].map(name => groups.indexOf(name)));
    const passes = texts.map(([group, key]) => !this.hidden.has(group)
      && (this.key < 0 || key === this.key || key < 0 && aside.has(group)));
    this.shown = [];
    const moments = new Set();
    this.events.at.forEach((at, row) => {
      const text = this.events.text[row];
      if (passes[text]) this.shown.push(row);
      if (texts[text][1] === this.key) moments.add(this.events.lane[row] * 2 ** 40 + at);
    });
    this.asked = this.source.requests.filter(({ key }) => this.key < 0 || key === this.key);
    for (const { at: [start, end], between: [client] } of this.asked) {
      moments.add(client * 2 ** 40 + start).add(client * 2 ** 40 + end);
    }
    // A message is of the key if a machine sent or got it at the very moment of an event of the
    // key, or of a request's begin or end.
    const { at, from, to, took } = this.messages;
    const isMoment = (lane, time) =>
      [-1, 0, 1].some(by => moments.has(lane * 2 ** 40 + time + by));
    const isOfKey = row => this.key < 0 || isMoment(from[row], at[row])
      || isMoment(to[row], at[row] + took[row]);
    this.sent = this.showsMessages ? [...at.keys()].filter(isOfKey) : [];
    this.draw();
  }

  view(from, to) {
    const { end } = this.source;
    const length = Math.min(Math.max(to - from, 20), end * 1.02);
    this.from = Math.max(-end * 0.01, Math.min(from, end * 1.01 - length));
    this.to = this.from + length;
    this.draw();
  }

  zoom(factor, around = (this.from + this.to) / 2) {
    this.view(around - (around - this.from) * factor, around + (this.to - around) * factor);
  }

  showLife() {
    // At the end, the harness reads what is left. That is long after the story.
    const isLate = ({ t, who }) => who === "observer" || t / 1000 >= this.source.end;
    const times = data.life.filter(step => !isLate(step)).map(({ t }) => t / 1000);
    if (times.length === 0) return this.view(0, this.source.end);
    const [from, to] = [times[0], times[times.length - 1]];
    const margin = Math.max((to - from) * 0.05, 5_000);
    return this.view(from - margin, to + margin);
  }

  /** Shows the moment, and tells what happened then. */
  show(at) {
    this.moment = at;
    this.view(at - 15_000, at + 15_000);
    const near = this.shown.filter(row => Math.abs(this.events.at[row] - at) <= 1);
    if (near.length > 0) this.tell(near[0]);
    this.canvas.scrollIntoView({ block: "center", behavior: "smooth" });
    this.canvas.focus({ preventScroll: true });
  }

  // Places

  get width() { return this.canvas.clientWidth - LABEL_PX; }
  x(at) { return LABEL_PX + (at - this.from) / (this.to - this.from) * this.width; }
  get bottom() { return this.top + (this.source.lanes.length - 1) * LANE_PX; }
  y(lane) { return lane === 0 ? this.top / 2 : this.top + (lane - 0.5) * LANE_PX; }
  laneAt(y) { return y < this.top ? 0 : 1 + Math.floor((y - this.top) / LANE_PX); }
  timeAt(x) { return this.from + (x - LABEL_PX) / this.width * (this.to - this.from); }
  /** Each group has a height of its own in a lane, so that fewer marks cover each other. */
  eventY(row) {
    const group = this.source.texts[this.events.text[row]][0];
    return this.y(this.events.lane[row]) + (group - 3) * 3.6;
  }

  // Drawing

  draw() {
    if (this.from === undefined || this.width <= 0) return;
    const ratio = window.devicePixelRatio || 1;
    const [width, height] = [this.canvas.clientWidth, this.canvas.clientHeight];
    this.canvas.width = width * ratio;
    this.canvas.height = height * ratio;
    const pen = this.canvas.getContext("2d");
    pen.scale(ratio, ratio);
    const length = this.to - this.from;
    this.follower?.style.setProperty("--run-left", `${-this.from / length * 100}%`);
    this.follower?.style.setProperty("--run-width", `${this.source.end / length * 100}%`);
    const style = getComputedStyle(root);
    const color = name => style.getPropertyValue(`--${name}`);
    pen.save();
    pen.beginPath();
    pen.rect(LABEL_PX, 0, width - LABEL_PX, height);
    pen.clip();
    this.drawBands(pen, color);
    this.drawMessages(pen, color);
    this.drawRequests(pen, color);
    this.drawEvents(pen, color);
    this.drawWrong(pen, color);
    if (this.moment !== undefined) {
      pen.fillStyle = color("ink");
      pen.globalAlpha = 0.35;
      pen.fillRect(this.x(this.moment) - 0.5, 0, 1, height);
      pen.globalAlpha = 1;
    }
    pen.restore();
    this.drawFrame(pen, color, width);
  }

  drawBands(pen, color) {
    pen.font = "11px system-ui, sans-serif";
    for (const [lane, from, to, text] of this.source.bands) {
      if (lane === 0 || to < this.from || from > this.to) continue;
      const [left, right] = [Math.max(this.x(from), LABEL_PX), this.x(to)];
      const off = /^(down|without power|paused)/.test(text);
      pen.fillStyle = color(off ? "band-down" : "band");
      pen.globalAlpha = 0.8;
      pen.fillRect(left, this.y(lane) - LANE_PX / 2 + 2, Math.max(right - left, 1.5), LANE_PX - 4);
      pen.globalAlpha = 1;
    }
    const free = [];
    for (const { from, to, text, row } of this.faults) {
      if (to < this.from || from > this.to) continue;
      const [left, right] = [Math.max(this.x(from), LABEL_PX), this.x(to)];
      const top = 3 + row * FAULT_PX;
      pen.fillStyle = color("band");
      pen.fillRect(left, top, Math.max(right - left, 2), FAULT_PX - 2);
      // Words may run on to the right, but not over those before.
      if (left < (free[row] ?? 0)) continue;
      pen.fillStyle = color("ink");
      pen.fillText(text, left + 4, top + 11);
      free[row] = left + pen.measureText(text).width + 12;
    }
  }

  drawMessages(pen, color) {
    const { at, from, to, took, sort } = this.messages;
    const lines = { message: new Path2D(), bad: new Path2D() };
    const last = new Map();
    for (const row of this.sent) {
      const lost = took[row] < 0;
      if (at[row] > this.to || at[row] + Math.max(took[row], 0) < this.from) continue;
      // Gossip never stops. From afar it would cover all else.
      if (this.key < 0 && sort[row] === 6 && this.to - this.from > 5e6) continue;
      const [x, y] = [this.x(at[row]), this.y(from[row])];
      // A line on top of another one is not seen.
      const way = (from[row] * 1000 + to[row]) * 2 + lost;
      if (x - last.get(way) < 0.7) continue;
      last.set(way, x);
      const line = lost ? lines.bad : lines.message;
      line.moveTo(x, y);
      // A lost message ends on its way.
      const share = lost ? 0.4 : 1;
      line.lineTo(lost ? x + 4 : this.x(at[row] + took[row]), y + (this.y(to[row]) - y) * share);
    }
    for (const [name, path] of Object.entries(lines)) {
      pen.strokeStyle = color(name);
      pen.lineWidth = 1;
      pen.stroke(path);
    }
  }

  drawRequests(pen, color) {
    for (const { at: [start, end], between: [client, node], told } of this.asked) {
      if (end < this.from || start > this.to) continue;
      const [left, right] = [this.x(start), this.x(end)];
      pen.fillStyle = pen.strokeStyle = color(told ? "bad" : "accent");
      pen.globalAlpha = told ? 0.9 : 0.5;
      pen.fillRect(left, this.y(client) - 5, Math.max(right - left, 2), 10);
      pen.globalAlpha = 1;
      // The messages show which node was asked.
      if (this.showsMessages) continue;
      pen.globalAlpha = told ? 0.8 : 0.25;
      pen.beginPath();
      pen.moveTo(left, this.y(client));
      pen.lineTo(left, this.y(node));
      pen.stroke();
      pen.globalAlpha = 1;
    }
  }

  drawEvents(pen, color) {
    const paths = this.source.groups.map(() => new Path2D());
    const last = new Float64Array(paths.length * this.source.lanes.length).fill(-1);
    for (const row of this.shown) {
      const at = this.events.at[row];
      if (at < this.from || at > this.to) continue;
      const group = this.source.texts[this.events.text[row]][0];
      const [x, place] = [this.x(at), this.events.lane[row] * paths.length + group];
      // A mark on top of another one is not seen.
      if (x - last[place] < 0.7) continue;
      last[place] = x;
      paths[group].rect(x - 1.25, this.eventY(row) - 3, 2.5, 6);
    }
    paths.forEach((path, group) => {
      pen.fillStyle = color(`group-${group}`);
      pen.fill(path);
    });
    if (this.chosen !== null) {
      pen.strokeStyle = color("ink");
      pen.lineWidth = 1.5;
      pen.beginPath();
      pen.arc(this.x(this.events.at[this.chosen]), this.eventY(this.chosen), 7, 0, 7);
      pen.stroke();
    }
  }

  /** Rings around what a correct node never does, with its words where there is room. */
  drawWrong(pen, color) {
    pen.font = "11px system-ui, sans-serif";
    pen.lineWidth = 2;
    const free = [];
    for (const { t, who, text } of data.life.filter(({ tone }) => tone === "wrong")) {
      const lane = this.source.lanes.indexOf(who);
      const [x, y] = [this.x(t / 1000), this.y(lane)];
      if (x < LABEL_PX || x < free[lane]) continue;
      pen.strokeStyle = pen.fillStyle = color("bad");
      pen.beginPath();
      pen.arc(x, y, 8, 0, 7);
      pen.stroke();
      const length = pen.measureText(text).width;
      const isRoomy = x + 12 + length < LABEL_PX + this.width;
      pen.fillText(text, isRoomy ? x + 12 : x - 12 - length, y + 4);
      free[lane] = x + 12 + length;
    }
  }

  drawFrame(pen, color, width) {
    pen.strokeStyle = color("line");
    pen.lineWidth = 1;
    pen.textAlign = "left";
    this.source.lanes.forEach((name, lane) => {
      const bottom = this.top + lane * LANE_PX + 0.5;
      pen.beginPath();
      pen.moveTo(0, bottom);
      pen.lineTo(width, bottom);
      pen.stroke();
      const isNode = lane > 0 && lane <= this.source.nodes;
      pen.font = `${isNode ? "bold " : ""}12px system-ui, sans-serif`;
      pen.fillStyle = color(isNode ? "ink" : "soft");
      pen.fillText(name, 6, this.y(lane) + 4);
    });
    const length = this.to - this.from;
    const most = Math.max(2, Math.floor(this.width / 90));
    const power = 10 ** Math.floor(Math.log10(length / most));
    const step = [1, 2, 5, 10].map(by => by * power).find(by => length / by <= most);
    const digits = Math.max(0, 6 - Math.floor(Math.log10(step)));
    const { bottom } = this;
    pen.font = "11px system-ui, sans-serif";
    pen.fillStyle = color("soft");
    for (let at = Math.ceil(this.from / step) * step; at <= this.to; at += step) {
      pen.beginPath();
      pen.moveTo(this.x(at), bottom);
      pen.lineTo(this.x(at), bottom + 5);
      pen.stroke();
      pen.fillText(`${(at / 1e6).toFixed(digits)} s`, this.x(at) + 3, bottom + 15);
    }
  }

  // Choosing

  /** Tells what is next to this place: an event, else a request, a message or a band. */
  choose(x, y) {
    let [best, least] = [null, 12];
    for (const row of this.shown) {
      const far = Math.hypot(this.x(this.events.at[row]) - x, this.eventY(row) - y);
      if (far < least) [best, least] = [row, far];
    }
    if (best !== null) {
      this.tell(best);
      return;
    }
    this.chosen = null;
    const at = this.timeAt(x);
    const lane = this.laneAt(y);
    const slack = 4 / this.width * (this.to - this.from);
    const within = (from, to) => from - slack <= at && at <= to + slack;
    const { lanes, bands } = this.source;
    const lines = this.asked
      .filter(({ at: [from, to], between }) => between[0] === lane && within(from, to))
      .map(({ at: [from, to], text }) => `${seconds(from)} +${seconds(to - from)}: ${text}`);
    const { from, to, took, bytes, sort } = this.messages;
    const isHit = row => {
      const end = this.messages.at[row] + Math.max(took[row], 0);
      if (!within(this.messages.at[row], end)) return false;
      const share = took[row] > 0 ? (at - this.messages.at[row]) / took[row] : 0.2;
      const height = this.y(from[row]) + (this.y(to[row]) - this.y(from[row])) * share;
      return Math.abs(height - y) < 10;
    };
    lines.push(...this.sent.filter(isHit).map(row => {
      const way = `${lanes[from[row]]} to ${lanes[to[row]]}`;
      const fate = took[row] < 0 ? "lost" : `took ${(took[row] / 1000).toFixed(2)} ms`;
      return `${seconds(this.messages.at[row])}: ${way}, ${SORTS[sort[row]]}, ` +
        `${bytes[row]} bytes, ${fate}`;
    }));
    lines.push(...bands.filter(band => band[0] === lane && within(band[1], band[2]))
      .map(([, from, to, text]) => `${seconds(from)} to ${seconds(to)}: ${text}`));
    const shown = lines.slice(0, 12);
    this.told.replaceChildren(shown.length > 0 ? items(shown)
      : make("p", { class: "soft" }, `Nothing here, at ${seconds(at)}.`));
    this.draw();
  }

  /** Tells an event, with what the same machine noted around it. */
  tell(row) {
    this.chosen = row;
    const lane = this.events.lane[row];
    const own = this.shown.filter(other => this.events.lane[other] === lane);
    const place = own.indexOf(row);
    const line = other => {
      const [, , kind, words] = this.source.texts[this.events.text[other]];
      return make("li", { class: other === row ? "chosen" : null, title: kind },
        `${seconds(this.events.at[other])} ${this.source.lanes[lane]} ${words}`);
    };
    this.told.replaceChildren(make("ul", {},
      ...own.slice(Math.max(0, place - 2), place + 3).map(line)));
    this.draw();
  }

  /** Chooses the next event, or the one before. */
  next(by) {
    const { at } = this.events;
    let place = this.chosen === null ? -1 : this.shown.indexOf(this.chosen);
    place = place < 0 ? this.shown.findIndex(row => at[row] >= this.from) : place + by;
    const row = this.shown[place];
    if (row === undefined) return;
    if (at[row] < this.from || at[row] > this.to) {
      const half = (this.to - this.from) / 2;
      this.view(at[row] - half, at[row] + half);
    }
    this.tell(row);
  }
}

