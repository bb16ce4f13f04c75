// @ts-check
// The timeline's text. Labels are elements above the canvas, so that no drawing covers them, and each has its own background.
"use strict";
/* exported Labels, Track */
/* global element */

/** These agree with `.labels` in the style sheet. */
const LABEL_FONT = "11px system-ui, sans-serif";
const LABEL_PADDING = 3;
const WIDTHS_CACHED_MAX = 20000;

/**
 * @typedef {{left: number, right: number}} Extent
 * @typedef {Extent & {top: number, height: number}} Box
 */

/** The parts of a line that are taken. */
class Track {
  constructor() {
    /** @type {Extent[]} */
    this.taken = [];
  }

  /** @param {Extent} extent */
  take(extent) {
    this.taken.push(extent);
  }

  /** @param {Extent} extent @param {number} [margin] @param {Extent} [except] */
  isFree({ left, right }, margin = 0, except) {
    return this.taken.every((other) => other === except || other.right + margin <= left || right + margin <= other.left);
  }

  /**
   * The first free place of this width within an extent, or else the widest free place.
   * @param {Extent} within @param {number} width @returns {Extent}
   */
  find(within, width) {
    const obstacles = this.taken.filter((other) => other.right > within.left && other.left < within.right);
    obstacles.sort((a, b) => a.left - b.left).push({ left: within.right, right: within.right });
    let [left, widest] = [within.left, { left: within.left, right: within.left }];
    for (const obstacle of obstacles) {
      if (obstacle.left - left >= width) return { left, right: left + width };
      if (obstacle.left - left > widest.right - widest.left) widest = { left, right: obstacle.left };
      left = Math.max(left, obstacle.right);
    }
    return widest;
  }
}

/** The labels of a frame. Their elements are reused by the next frame. */
class Labels {
  constructor() {
    this.layer = element("div", "", { class: "labels" });
    this.ruler = /** @type {CanvasRenderingContext2D} */ (document.createElement("canvas").getContext("2d"));
    /** @type {Map<string, number>} */
    this.widths = new Map();
    /** @type {{node: HTMLElement, style: string}[]} */
    this.pool = [];
    this.used = 0;
  }

  /** The width of a label that shows all of a text. @param {string} text @param {boolean} [isBold] */
  width(text, isBold = false) {
    const key = `${isBold} ${text}`;
    let width = this.widths.get(key);
    if (width === undefined) {
      if (this.widths.size > WIDTHS_CACHED_MAX) this.widths.clear();
      this.ruler.font = isBold ? `bold ${LABEL_FONT}` : LABEL_FONT;
      width = Math.ceil(this.ruler.measureText(text).width) + 2 * LABEL_PADDING + 1;
      this.widths.set(key, width);
    }
    return width;
  }

  /** Adds a label. The style sheet ends a text that exceeds its box with an ellipsis. @param {string} text @param {string} kind @param {Box} box */
  add(text, kind, { left, right, top, height }) {
    this.pool[this.used] ??= { node: this.layer.appendChild(element("span")), style: "" };
    const label = this.pool[this.used++];
    const style = `left:${Math.round(left)}px;top:${top}px;width:${Math.round(right) - Math.round(left)}px;line-height:${height}px`;
    if (label.style !== style) label.node.style.cssText = label.style = style;
    if (label.node.className !== kind) label.node.className = kind;
    if (label.node.textContent !== text) label.node.textContent = text;
  }

  /** Removes the labels that this frame has not reused. */
  endFrame() {
    for (const { node } of this.pool.splice(this.used)) node.remove();
    this.used = 0;
  }
}
