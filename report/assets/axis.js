// @ts-check
// The time axis, and the flag and the line of the finding.
"use strict";
/* exported timeText, timeTicks, axisLane, flagLane, drawFindingLine */
/* global LANE, LABEL_HEIGHT, clamp, multiples, roundUp, secondsText */

/** The least distance between ticks, as a share of the plot's width, and the least room between their labels. */
const [TICK_SHARE, TICK_GAP] = [1 / 14, 8];
const FLAG_PADDING = 4;

/** @param {Data} data @param {number} time @param {number} precision in microseconds */
const timeText = (data, time, precision) => (data.hasTimes ? secondsText(time, precision) : `event ${Math.round(time)}`);

/** The round times in view, as close together as their labels allow. @param {Frame} frame @param {Data} data */
function timeTicks(frame, data) {
  let step = roundUp(Math.max((frame.to - frame.from) * TICK_SHARE, data.hasTimes ? 0 : 1));
  while (step / frame.timePerPixel < frame.labels.width(timeText(data, frame.to, step)) + TICK_GAP) step = roundUp(1.5 * step);
  return multiples(step, frame.from, frame.to).map((time) => ({ x: Math.round(frame.x(time)), text: timeText(data, time, step) }));
}

/** @param {Frame} frame @param {{x: number, text: string}[]} ticks @returns {Lane} */
function axisLane(frame, ticks) {
  const draw = (/** @type {number} */ top) => {
    for (const { x, text } of ticks) {
      const width = frame.labels.width(text);
      const left = Math.round(x - width / 2);
      if (left >= 0 && left + width <= frame.width) frame.labels.add(text, "tick", { left, right: left + width, top, height: LABEL_HEIGHT });
    }
  };
  return { id: "axis", name: "", height: LABEL_HEIGHT, draw };
}

/**
 * The flag has a lane of its own, so that it covers no tick. It points to a finding that is out of view.
 * @param {Frame} frame @param {Data} data @param {number} found @returns {Lane}
 */
function flagLane(frame, data, found) {
  const name = `finding at ${timeText(data, found, Math.min(1e3, (frame.to - frame.from) / 100))}`;
  const text = found < frame.from ? `← ${name}` : found > frame.to ? `${name} →` : name;
  const draw = (/** @type {number} */ top) => {
    const width = frame.labels.width(text, true) + FLAG_PADDING;
    const left = Math.round(clamp(frame.x(found) - width / 2, frame.left - 1, frame.right + 1 - width));
    frame.labels.add(text, text === name ? "flag" : "flag away", { left, right: left + width, top, height: LANE - 2 });
  };
  return { id: "flag", name: "", height: LANE, draw };
}

/** @param {Frame} frame @param {number} found @param {number} top @param {number} bottom */
function drawFindingLine(frame, found, top, bottom) {
  if (!frame.shows({ from: found, to: found })) return;
  const left = Math.round(frame.x(found));
  frame.fill("marked", { left, right: left + 1, top, height: bottom - top });
}
