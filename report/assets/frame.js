// @ts-check
// One drawing of the timeline: its scale, its colours, and the shapes that all lanes use.
"use strict";
/* exported Frame, LANE, LABEL_HEIGHT, HIT_SLACK */
/* global clamp */

/**
 * @typedef {{from: number, to: number}} Interval
 * @typedef {Interval & {lane: string, title: string, facts: [string, string][], operation?: number}} Selected
 *
 * @typedef {object} Lane A row of the timeline.
 * @property {string} id
 * @property {string} name its text in the gutter
 * @property {number} height
 * @property {boolean} [isCited]
 * @property {(top: number) => void} draw
 * @property {(top: number) => void} [drawOnTop] draws above the finding's line
 * @property {(x: number, y: number) => Selected | null} [hit] `y` is relative to the lane
 */

/** Sizes in CSS pixels. */
const [LANE, LABEL_HEIGHT, RIGHT_MARGIN] = [18, 14, 6];
/** How far a click may miss a bar. */
const HIT_SLACK = 3;
/** The width of the darker edge with which a bar begins, and which tells it from the previous one. */
const EDGE = 2;
/** A shortened label needs this width to say anything. */
const SHORTENED_MIN = 56;
/** Colour is never the only cue: these bars have an outline, with this dash pattern. @type {Record<string, number[]>} */
const OUTLINES = { failed: [1, 2], unknown: [4, 3], ineffective: [1, 2] };

class Frame {
  /**
   * @param {CanvasRenderingContext2D} context @param {Labels} labels @param {Interval} view
   * @param {number} gutter @param {number} width
   */
  constructor(context, labels, { from, to }, gutter, width) {
    this.context = context;
    this.labels = labels;
    this.from = from;
    this.to = to;
    this.left = gutter;
    this.right = width - RIGHT_MARGIN;
    this.width = width;
    this.timePerPixel = (to - from) / (this.right - this.left);
    this.style = getComputedStyle(labels.layer);
    /** @type {Record<string, string>} */
    this.colours = {};
  }

  /** @param {number} time */
  x(time) {
    return this.left + (time - this.from) / this.timePerPixel;
  }

  /** @param {number} x */
  timeAt(x) {
    return this.from + (x - this.left) * this.timePerPixel;
  }

  /** @param {Interval} interval */
  shows({ from, to }) {
    return to >= this.from && from <= this.to;
  }

  /** The visible pixels of an interval. @param {Interval} interval @param {number} [least] width @returns {Extent} */
  extent({ from, to }, least = EDGE) {
    const left = clamp(Math.round(this.x(from)), this.left, this.right - least);
    return { left, right: clamp(Math.round(this.x(to)), left + least, this.right) };
  }

  /** A colour of the style sheet. @param {string} name */
  colour(name) {
    return (this.colours[name] ??= this.style.getPropertyValue(`--${name}`).trim());
  }

  /** @param {string} colour @param {Box} box */
  fill(colour, { left, right, top, height }) {
    this.context.fillStyle = this.colour(colour);
    this.context.fillRect(left, top, right - left, height);
  }

  /** @param {string} colour @param {Box} box @param {number} thickness @param {number[]} [dashes] */
  outline(colour, { left, right, top, height }, thickness, dashes = []) {
    const { context } = this;
    [context.strokeStyle, context.lineWidth] = [this.colour(colour), thickness];
    context.setLineDash(dashes);
    context.strokeRect(left + thickness / 2, top + thickness / 2, right - left - thickness, height - thickness);
    context.setLineDash([]);
  }

  /**
   * Draws a pale bar in the colours `KIND-fill` and `KIND-edge`.
   * @param {string} kind @param {Interval} interval @param {number} top @param {number} height @returns {Box}
   */
  bar(kind, interval, top, height) {
    const box = { ...this.extent(interval), top, height };
    if (box.right - box.left > 2 * EDGE) {
      box.right -= 1;
      this.fill(`${kind}-fill`, box);
      if (kind in OUTLINES && height > 4 * EDGE) this.outline(`${kind}-edge`, box, 1, OUTLINES[kind]);
      if (interval.from >= this.from) this.fill(`${kind}-edge`, { ...box, right: box.left + EDGE });
    } else {
      this.fill(`${kind}-edge`, box);
    }
    return box;
  }

  /**
   * Labels a bar on its inside, if a useful part of the text fits between what the track already has.
   * @param {() => string} describe @param {string} kind @param {Box} bar @param {Track} track @returns {boolean} whether it did
   */
  labelInside(describe, kind, bar, track) {
    const inside = { left: bar.left + EDGE, right: bar.right - 1 };
    if (inside.right - inside.left < SHORTENED_MIN / 2 || bar.height < LABEL_HEIGHT - 1) return false;
    const text = describe();
    const width = this.labels.width(text);
    const place = track.find(inside, width);
    if (place.right - place.left < Math.min(width, SHORTENED_MIN)) return false;

    track.take(place);
    this.labels.add(text, `in-bar ${kind}`, { ...place, top: bar.top + 1, height: bar.height - 2 });
    return true;
  }
}
