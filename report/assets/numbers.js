// @ts-check
// Round numbers, and the text of times and rates.
"use strict";
/* exported MICROS_PER_SECOND, clamp, lowerBound, roundUp, multiples, secondsText, durationText, countText */

const MICROS_PER_SECOND = 1e6;
/** Units of time, in microseconds. @type {[string, number][]} */
const TIME_UNITS = [["s", MICROS_PER_SECOND], ["ms", 1e3], ["µs", 1], ["ns", 1e-3]];
/** Absorbs the rounding errors of powers and logarithms. */
const EPSILON = 1e-9;

/** @param {number} value @param {number} low @param {number} high */
const clamp = (value, low, high) => Math.max(low, Math.min(high, value));

/**
 * The index of the first element that is not less than `value`.
 * @param {ArrayLike<number>} sorted @param {number} value
 */
function lowerBound(sorted, value) {
  let [low, high] = [0, sorted.length];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (sorted[middle] < value) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** The least of …, 0.5, 1, 2, 5, 10, … that is at least `rough`. @param {number} rough */
function roundUp(rough) {
  const power = 10 ** Math.floor(Math.log10(rough));
  return power * ([1, 2, 5].find((factor) => factor * power >= rough * (1 - EPSILON)) ?? 10);
}

/** The multiples of `step` from `from` to `to`. @param {number} step @param {number} from @param {number} to */
function multiples(step, from, to) {
  const [first, last] = [Math.ceil(from / step - EPSILON), Math.floor(to / step + EPSILON)];
  return Array.from({ length: last - first + 1 }, (_, at) => (first + at) * step);
}

/** A time in seconds, with the digits that `precision` needs. @param {number} micros @param {number} precision in microseconds */
function secondsText(micros, precision) {
  const digits = clamp(Math.ceil(Math.log10(MICROS_PER_SECOND / precision) - EPSILON), 0, 9);
  return `${(micros / MICROS_PER_SECOND).toFixed(digits)} s`;
}

/** Three significant digits, without trailing zeros. @param {number} value */
const shortNumber = (value) => String(Number(value.toPrecision(3)));

/** @param {number} micros */
function durationText(micros) {
  const [unit, size] = TIME_UNITS.find(([, size]) => micros >= size * (1 - EPSILON)) ?? ["s", MICROS_PER_SECOND];
  return `${shortNumber(micros / size)} ${unit}`;
}

/** @param {number} count */
function countText(count) {
  if (count >= 1e6) return `${shortNumber(count / 1e6)}M`;
  return count >= 1e4 ? `${shortNumber(count / 1e3)}k` : shortNumber(count);
}
