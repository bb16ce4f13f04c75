// @ts-check
// The charts of latency and rate.
"use strict";
/* exported latencyLane, rateLane */
/* global LANE, LABEL_HEIGHT, MICROS_PER_SECOND, clamp, countText, durationText, latencyOfBin, multiples, roundUp */

/** The heights of the plots, and the room around them for the labels of their first and last tick. */
const [LATENCY_HEIGHT, RATE_HEIGHT, PLOT_MARGIN] = [72, 44, 8];
const DECADES_LABELLED_MAX = 4;
/** With more operations in view, a heat map replaces their dots. */
const DOTS_MAX = 8000;
/**
 * A window has at least this many pixels, and on average this many operations. A rate from a shorter one would be an
 * artefact of the zoom: one operation in a millisecond is not a thousand per second.
 */
const [WINDOW_PIXELS, LATENCY_SAMPLES, RATE_SAMPLES] = [8, 4, 12];
/** A gap between successes shows only if it holds a window, so those of latency take at most this share of the view. */
const LATENCY_WINDOW_SHARE = 0.05;
const QUANTILES = [{ name: "p50", share: 0.5, dashes: [] }, { name: "p99", share: 0.99, dashes: [4, 3] }];
/** The length of a line's sample in the legend. */
const SAMPLE = 18;

/**
 * The windows that overlap the view. They begin at round times, so panning does not change their values.
 * @param {Frame} frame @param {Data} data @param {number} samples @param {number} [longest] overrides `samples`
 */
function windowsOf(frame, { history: [first, last], count, unit }, samples, longest = Infinity) {
  const sampled = Math.min((samples * (last - first)) / count, longest);
  const length = roundUp(Math.max(WINDOW_PIXELS * frame.timePerPixel, sampled, unit));
  const starts = multiples(length, Math.max(first, frame.from) - length, Math.min(last, frame.to));
  const windows = starts.map((start) => ({ from: Math.max(first, start), to: Math.min(last, start + length) }));
  return { length, windows: windows.filter((window) => window.from < window.to && frame.shows(window)) };
}

/** @param {Frame} frame @param {string} text @param {number} left @param {number} top @returns {number} its right end */
function addCaption(frame, text, left, top) {
  const right = Math.min(left + frame.labels.width(text), frame.right);
  frame.labels.add(text, "caption", { left, right, top: top + 2, height: LABEL_HEIGHT });
  return right;
}

/** @param {Frame} frame @param {string} text @param {number} y */
function drawLevel(frame, text, y) {
  const top = Math.round(y);
  frame.fill("grid", { left: frame.left, right: frame.right, top, height: 1 });
  frame.labels.add(text, "level", { left: 0, right: frame.left - 1, top: top - LABEL_HEIGHT / 2, height: LABEL_HEIGHT });
}

/** @param {Frame} frame @param {[number, number][][]} lines @param {number[]} dashes */
function strokeLines({ context }, lines, dashes) {
  context.beginPath();
  for (const line of lines) line.forEach(([x, y], at) => (at === 0 ? context.moveTo(x, y) : context.lineTo(x, y)));
  context.setLineDash(dashes);
  context.stroke();
  context.setLineDash([]);
}

/** @param {Frame} frame @param {Operations} operations @returns {Lane} */
function latencyLane(frame, operations) {
  const { data, fastest, slowest } = operations;
  const lowest = Math.floor(Math.log10(Math.max(fastest, data.unit)));
  const highest = Math.max(lowest + 1, Math.ceil(Math.log10(Math.max(slowest, data.unit))));

  const draw = (/** @type {number} */ top) => {
    const { context } = frame;
    const bottom = top + LANE + PLOT_MARGIN + LATENCY_HEIGHT;
    const y = (/** @type {number} */ micros) => bottom - LATENCY_HEIGHT * clamp((Math.log10(micros) - lowest) / (highest - lowest), 0, 1);
    const stride = Math.ceil((highest - lowest) / DECADES_LABELLED_MAX);
    for (let decade = lowest; decade <= highest; decade += stride) drawLevel(frame, durationText(10 ** decade), y(10 ** decade));

    const { windows } = windowsOf(frame, data, LATENCY_SAMPLES, (frame.to - frame.from) * LATENCY_WINDOW_SHARE);
    const hasDots = operations.isDecoded && operations.begunBefore(frame.to) - operations.begunBefore(frame.from) <= DOTS_MAX;
    const quantiles = windows.map((window) => (hasDots ? drawDots : drawHeat)(frame, operations, window, y));

    [context.strokeStyle, context.lineWidth] = [frame.colour("text"), 1.25];
    let legend = frame.left + 3;
    QUANTILES.forEach(({ name, share, dashes }) => {
      // A window without a success ends the line.
      /** @type {[number, number][][]} */
      const lines = [];
      windows.forEach((window, at) => {
        const quantile = quantiles[at];
        if (!quantile) return;
        const [{ left, right }, level] = [frame.extent(window), y(quantile(share))];
        if (!quantiles[at - 1]) lines.push([[left, level]]);
        lines[lines.length - 1].push([(left + right) / 2, level]);
        if (!quantiles[at + 1]) lines[lines.length - 1].push([right, level]);
      });
      lines.push([[legend, top + LANE / 2], [legend + SAMPLE, top + LANE / 2]]);
      strokeLines(frame, lines, dashes);
      legend = addCaption(frame, name, legend + SAMPLE + 1, top) + SAMPLE / 2;
    });
    addCaption(frame, "of successful operations", legend, top);
  };
  return { id: "latency", name: "latency", height: LANE + LATENCY_HEIGHT + 2 * PLOT_MARGIN, draw };
}

/**
 * Draws a dot for each success of a window.
 * @param {Frame} frame @param {Operations} operations @param {Interval} window @param {(micros: number) => number} y
 * @returns {((share: number) => number) | null} their quantile function, if there are any
 */
function drawDots(frame, operations, { from, to }, y) {
  /** @type {number[]} */
  const latencies = [];
  frame.context.fillStyle = frame.colour("ok-edge");
  operations.eachSuccess(from, to, (began, latency) => {
    latencies.push(latency);
    if (began >= frame.from && began <= frame.to) frame.context.fillRect(frame.x(began) - 1, y(latency) - 1, 2.5, 2.5);
  });
  latencies.sort((a, b) => a - b);
  return latencies.length === 0 ? null : (share) => latencies[Math.ceil(share * latencies.length) - 1];
}

/** Draws the latency histogram of a window. @type {typeof drawDots} */
const drawHeat = (frame, operations, window, y) => {
  const counts = operations.histogram(window.from, window.to, operations.isExact(frame.from, frame.to));
  const total = counts.reduce((sum, count) => sum + count, 0);
  const { left, right } = frame.extent(window, 0);
  counts.forEach((count, bin) => {
    if (count === 0) return;
    const [top, bottom] = [Math.round(y(latencyOfBin(bin + 1))), Math.round(y(latencyOfBin(bin)))];
    frame.context.globalAlpha = Math.min(1, 0.2 + (3 * count) / total);
    frame.fill("ok-edge", { left, right, top, height: bottom - top });
  });
  frame.context.globalAlpha = 1;

  const quantile = (/** @type {number} */ share) => {
    let seen = 0;
    return latencyOfBin(counts.findIndex((count) => (seen += count) >= share * total) + 0.5);
  };
  return total === 0 ? null : quantile;
};

/** The parts of a window in which operations began. @param {Frame} frame @param {Operations} operations @param {Interval} window */
function busyParts(frame, operations, window) {
  const { left, right } = frame.extent(window);
  /** @type {Extent[]} */
  const parts = [];
  for (let x = left; x < right - 1; x += WINDOW_PIXELS) {
    const from = x === left ? Math.max(window.from, frame.from) : frame.timeAt(x);
    const to = x + WINDOW_PIXELS >= right - 1 ? Math.min(window.to, frame.to) : frame.timeAt(x + WINDOW_PIXELS);
    if (operations.begunBefore(to) > operations.begunBefore(from)) parts.push({ left: x, right: Math.min(x + WINDOW_PIXELS, right - 1) });
  }
  return parts;
}

/** @param {Frame} frame @param {Operations} operations @returns {Lane} */
function rateLane(frame, operations) {
  const draw = (/** @type {number} */ top) => {
    const [first, last] = operations.data.history;
    const { length, windows } = windowsOf(frame, operations.data, RATE_SAMPLES);
    const measured = Math.min(length, last - first);
    const rates = windows.map((window) => {
      // The history may begin or end within a window, which then reaches further into the history instead.
      const from = Math.min(window.from, last - measured);
      return ((operations.begunBefore(from + measured) - operations.begunBefore(from)) / measured) * MICROS_PER_SECOND;
    });

    const peak = Math.max(0, ...rates);
    const step = peak > 0 ? roundUp(peak / 3) : 1;
    const ceiling = step * Math.max(1, Math.ceil(peak / step));
    const bottom = top + LANE + PLOT_MARGIN + RATE_HEIGHT;
    for (const level of multiples(step, 0, ceiling)) drawLevel(frame, countText(level), bottom - (RATE_HEIGHT * level) / ceiling);
    windows.forEach((window, at) => {
      const height = Math.round((RATE_HEIGHT * rates[at]) / ceiling);
      for (const { left, right } of busyParts(frame, operations, window)) {
        frame.fill("ok-fill", { left, right, top: bottom - height, height });
        frame.fill("ok-edge", { left, right, top: bottom - height, height: 2 });
      }
    });
    const mean = rates.reduce((sum, rate) => sum + rate, 0) / Math.max(1, rates.length);
    addCaption(frame, `mean ${countText(mean)}, peak ${countText(peak)} op/s (${durationText(measured)} windows)`, frame.left, top);
  };
  return { id: "rate", name: "rate", height: LANE + RATE_HEIGHT + 2 * PLOT_MARGIN, draw };
}
