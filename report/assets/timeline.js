// @ts-check
// The timeline of the whole run: its view, its finding and its selection, and the layout of its lanes.
"use strict";
/* exported Timeline */
/* global CITED_LANE, CITED_WIDTH_MIN, Frame, LANE, LABEL_HEIGHT, Labels, Track, activityLanes, axisLane, clamp, clientLanes, detailsOf, drawFindingLine,
   element, flagLane, latencyLane, packFaults, rateLane, selectionOfOperation, timeTicks */

/** The gutter has the names of the lanes. It takes at least this many pixels, and at most this share of the width. */
const [GUTTER_MIN, GUTTER_SHARE_MAX] = [54, 0.25];
/** The room between groups of lanes, and the width below which the timeline is not laid out. */
const [GROUP_GAP, WIDTH_MIN] = [7, 240];
/** The room on each side of a finding, and at the ends of the run, as shares of their lengths. */
const [FINDING_MARGIN, END_MARGIN] = [0.15, 0.02];
/** The room on each side of a finding that is a single instant: in microseconds, and in events if the history has no times. */
const INSTANT_MARGIN = { timed: 500e3, untimed: 20 };
/** The shortest view, in the history's units of time or in events. */
const VIEW_MIN = { timed: 20, untimed: 4 };

class Timeline {
  /** @param {HTMLElement} place @param {Operations} operations */
  constructor(place, operations) {
    this.place = place;
    this.operations = operations;
    this.data = operations.data;
    this.faultRows = packFaults(this.data.activity.faults);
    /** Rows appear when the view first needs them, and then stay, so that panning does not shake the lanes below. */
    this.faultRowsShown = 1;

    const [first, last] = this.data.span;
    const margin = Math.max(1, (last - first) * END_MARGIN);
    /** @type {Interval} */
    this.bounds = { from: Math.max(0, first - margin), to: last + margin };
    this.view = this.bounds;
    /** Whether the view is still the one on which the page opened. */
    this.isUntouched = true;
    /** @type {Finding | undefined} */
    this.finding = undefined;
    /** @type {Selected | null} */
    this.selected = null;

    const attributes = { tabindex: "0", role: "application", "aria-label": "Faults, nodes and operations over time" };
    this.canvas = /** @type {HTMLCanvasElement} */ (element("canvas", "", attributes));
    this.context = /** @type {CanvasRenderingContext2D} */ (this.canvas.getContext("2d"));
    this.labels = new Labels();
    this.details = element("div", "", { class: "details", role: "status", hidden: "" });
    this.plot = element("div", "", { class: "plot" });
    this.plot.append(this.canvas, this.labels.layer, this.details);

    const names = [...this.data.activity.nodes.map(({ name }) => name), ...this.data.clients];
    this.namesWidth = names.reduce((widest, name) => Math.max(widest, this.labels.width(name, true) + GROUP_GAP), GUTTER_MIN);
    /** The last drawing, and the places of its lanes. */
    this.frame = this.#newFrame();
    /** @type {{lane: Lane, top: number}[]} */
    this.placed = [];
    this.isScheduled = false;
  }

  /** Opens on the finding that the URL's fragment names, or else on the first. */
  openOnFinding() {
    const { findings } = this.data;
    this.finding = findings.find(({ anchor }) => `#${anchor}` === location.hash) ?? findings[0];
    this.select(null);
    this.#viewFinding();
    this.isUntouched = true;
  }

  /** Moves to the finding, and selects the operation that shows it. */
  selectFinding() {
    this.#viewFinding();
    const at = this.finding?.marked ?? this.finding?.cited.at(-1);
    if (at !== undefined) this.#reveal(at);
  }

  /** The times of the cited operations. An unknown outcome may come much later, and says nothing. */
  #citedTimes() {
    const { operations } = this;
    return (operations.isDecoded ? (this.finding?.cited ?? []) : []).flatMap((at) => {
      const { from, to } = operations.interval(at);
      return operations.outcome(at) === "unknown" ? [from] : [from, to];
    });
  }

  /** The time of the finding. In a standalone history, that is the end of the marked operation, or else of the cited ones. */
  #found() {
    const { finding, operations } = this;
    if (!finding || finding.found !== null || !operations.isDecoded) return finding?.found ?? null;
    if (finding.marked !== null && operations.outcome(finding.marked) !== "unknown") return operations.interval(finding.marked).to;
    return finding.cited.length === 0 ? null : this.#citedTimes().reduce((a, b) => Math.max(a, b));
  }

  #viewFinding() {
    const steps = (this.finding?.steps ?? []).map(({ time }) => time / 1e3);
    const times = [...steps, ...this.#citedTimes(), this.#found() ?? []].flat().sort((a, b) => a - b);
    if (times.length === 0) return this.showAll();

    const [first, last] = [times[0], times[times.length - 1]];
    const instant = this.data.hasTimes ? INSTANT_MARGIN.timed : INSTANT_MARGIN.untimed;
    // A hang is found when a limit expires. What it has to show is the end of the progress, long before.
    const progress = last > first ? first : (this.operations.lastSuccessBefore(first) ?? first);
    const margin = Math.max((last - progress) * FINDING_MARGIN, last > first ? 0 : instant);
    this.#setView(progress - margin, last + margin);
  }

  /** @param {number} from @param {number} to */
  #setView(from, to) {
    const { bounds, data } = this;
    const least = data.hasTimes ? VIEW_MIN.timed * data.unit : VIEW_MIN.untimed;
    const length = Math.min(bounds.to - bounds.from, Math.max(least, to - from));
    const start = clamp((from + to - length) / 2, bounds.from, bounds.to - length);
    this.view = { from: start, to: start + length };
    this.isUntouched = false;
    this.scheduleDraw();
  }

  showAll() {
    this.#setView(this.bounds.from, this.bounds.to);
  }

  /** @param {number} share of the view */
  pan(share) {
    const { from, to } = this.view;
    this.#setView(from + (to - from) * share, to + (to - from) * share);
  }

  /** @param {number} pixels */
  panByPixels(pixels) {
    this.pan(pixels / (this.frame.right - this.frame.left));
  }

  /** @param {number} factor of the view's length @param {number} [x] the pixel that keeps its time */
  zoom(factor, x) {
    const [{ from, to }, { left, right }] = [this.view, this.frame];
    const fixed = from + (to - from) * (x === undefined ? 0.5 : clamp((x - left) / (right - left), 0, 1));
    this.#setView(fixed - (fixed - from) * factor, fixed + (to - fixed) * factor);
  }

  /** The bar at a pixel. @param {number} x @param {number} y */
  hit(x, y) {
    const found = this.placed.find(({ lane, top }) => top <= y && y < top + lane.height);
    return (x >= this.frame.left && found?.lane.hit?.(x, y - found.top)) || null;
  }

  /** @param {Selected | null} selected */
  select(selected) {
    // The keys would stop working if the focus vanished with the old details.
    if (this.details.contains(document.activeElement)) this.canvas.focus({ preventScroll: true });
    this.selected = selected;
    this.details.hidden = selected === null;
    const actions = { reveal: (/** @type {number} */ at) => this.#reveal(at), close: () => this.select(null) };
    this.details.replaceChildren(...(selected ? detailsOf(selected, this.operations, actions) : []));
    if (!selected) return this.scheduleDraw();

    this.isUntouched = false;
    this.draw();
    this.details.scrollIntoView({ block: "nearest" });
  }

  /** Selects the neighbour of the selected operation, or else the first one in view. @param {number} direction */
  selectNext(direction) {
    const current = this.selected?.operation;
    const next = current === undefined ? this.operations.begunBefore(this.view.from) : current + direction;
    this.#reveal(clamp(next, 0, this.data.count - 1));
  }

  /** Selects a process's next operation. @param {number} process @returns {boolean} whether it has any */
  selectProcess(process) {
    const all = this.operations.columns.process;
    const next = all.indexOf(process, (this.selected?.operation ?? -1) + 1);
    const at = next >= 0 ? next : all.indexOf(process);
    if (at >= 0) this.#reveal(at);
    return at >= 0;
  }

  /** Selects an operation, and moves to it. @param {number} at */
  #reveal(at) {
    if (!this.operations.isDecoded) return;
    const [selected, { from, to }] = [selectionOfOperation(this.operations, at), this.view];
    if (selected.from < from || selected.from > to) this.#setView(selected.from - (to - from) / 2, selected.from + (to - from) / 2);
    this.select(selected);
  }

  scheduleDraw() {
    if (this.isScheduled) return;
    this.isScheduled = true;
    requestAnimationFrame(() => this.isScheduled && this.draw());
  }

  #newFrame() {
    const width = Math.max(WIDTH_MIN, this.plot.clientWidth);
    return new Frame(this.context, this.labels, this.view, Math.min(this.namesWidth, Math.floor(width * GUTTER_SHARE_MAX)), width);
  }

  /** The groups of lanes below the axis. @param {Frame} frame @returns {Lane[][]} */
  #groups(frame) {
    const { operations, data, finding } = this;
    const steps = finding?.steps ?? [];
    const isNeeded = (/** @type {Fault} */ fault) => frame.shows(fault) || steps.some((step) => step.fault === fault.id);
    this.faultRows.forEach((faults, row) => {
      if (row >= this.faultRowsShown && faults.some(isNeeded)) this.faultRowsShown = row + 1;
    });

    const groups = [
      ...activityLanes(frame, this.faultRows.slice(0, this.faultRowsShown), data.activity.nodes, steps),
      clientLanes(frame, operations, finding, (at) => selectionOfOperation(operations, at)),
      data.hasTimes && operations.fastest <= operations.slowest ? [latencyLane(frame, operations)] : [],
      data.hasTimes && data.count > 1 && data.history[0] < data.history[1] ? [rateLane(frame, operations)] : [],
    ];
    return groups.filter((lanes) => lanes.length > 0);
  }

  /**
   * Stacks the lanes. The details get a gap below the selected lane, so that they cover nothing.
   * @param {Lane[][]} groups @returns {{dividers: number[], height: number}}
   */
  #stack(groups) {
    let top = Math.floor(GROUP_GAP / 2);
    this.placed = [];
    const dividers = groups.map((lanes) => {
      for (const lane of lanes) {
        this.placed.push({ lane, top });
        top += lane.height;
        if (lane.id !== this.selected?.lane) continue;
        this.details.style.top = `${top + GROUP_GAP}px`;
        top += this.details.offsetHeight + 2 * GROUP_GAP;
      }
      top += GROUP_GAP;
      return top - Math.ceil(GROUP_GAP / 2);
    });
    return { dividers: dividers.slice(0, -1), height: top };
  }

  /** @param {number} width @param {number} height */
  #resize(width, height) {
    const { canvas } = this;
    const scale = devicePixelRatio || 1;
    if (canvas.width !== Math.round(width * scale) || canvas.height !== Math.round(height * scale)) {
      [canvas.width, canvas.height] = [Math.round(width * scale), Math.round(height * scale)];
      canvas.style.height = `${height}px`;
    }
    this.context.setTransform(scale, 0, 0, scale, 0, 0);
  }

  /** Names the lanes, the tallest first, because the names of thin ones do not all fit. @param {Frame} frame */
  #nameLanes(frame) {
    // This track runs down the gutter.
    const column = new Track();
    if (this.selected) column.take({ left: this.details.offsetTop, right: this.details.offsetTop + this.details.offsetHeight });
    const named = this.placed.filter(({ lane }) => lane.name !== "");
    for (const { lane, top } of named.sort((a, b) => b.lane.height - a.lane.height)) {
      const line = Math.min(lane.height, lane.isCited ? CITED_LANE : LANE);
      const labelTop = top + Math.max(0, Math.floor((line - LABEL_HEIGHT) / 2));
      const extent = { left: labelTop, right: labelTop + LABEL_HEIGHT };
      if (!column.isFree(extent)) continue;
      column.take(extent);
      this.labels.add(lane.name, lane.isCited ? "name of-finding" : "name", { left: 1, right: frame.left - 1, top: labelTop, height: LABEL_HEIGHT });
    }
  }

  draw() {
    this.isScheduled = false;
    const { data, canvas, selected } = this;
    const frame = (this.frame = this.#newFrame());
    const [found, ticks] = [this.#found(), timeTicks(frame, data)];
    const head = [...(found === null ? [] : [flagLane(frame, data, found)]), axisLane(frame, ticks)];
    const { dividers, height } = this.#stack([head, ...this.#groups(frame)]);

    this.#resize(frame.width, height);
    frame.fill("ground", { left: 0, right: frame.width, top: 0, height });
    const axisBottom = dividers[0] ?? height;
    for (const { x } of ticks) frame.fill("grid", { left: x, right: x + 1, top: axisBottom - GROUP_GAP, height });
    for (const top of dividers) frame.fill("line", { left: 0, right: frame.width, top, height: 1 });

    for (const { lane, top } of this.placed) lane.draw(top);
    if (found !== null) drawFindingLine(frame, found, GROUP_GAP, height);
    for (const { lane, top } of this.placed) {
      lane.drawOnTop?.(top);
      if (lane.id !== selected?.lane || !frame.shows(selected)) continue;
      const { left, right } = frame.extent(selected, lane.isCited ? CITED_WIDTH_MIN : undefined);
      frame.outline("text", { left: left - 2, right: right + 2, top: top - 1, height: Math.min(lane.height, CITED_LANE) + 2 }, 2);
    }
    this.#nameLanes(frame);
    this.labels.endFrame();

    // Tests and benchmarks read these.
    const drawn = Number(canvas.dataset.drawn ?? 0) + 1;
    Object.assign(canvas.dataset, { drawn, from: frame.from, to: frame.to, left: frame.left, right: frame.right });
  }
}
