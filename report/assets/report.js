// @ts-check
// Decodes the page's data and steps through the sequence diagram; `whole.js` draws the timeline.
// Text is inserted only as text, never as markup.
/* exported lowerBound */
/* global showWhole */
"use strict";

/**
 * @typedef {{from: number, to: number, what: string}} Span
 * @typedef {{id: number, name: string, description: string, targets: string[], from: number, to: number, effective: boolean}} Fault
 * @typedef {{name: string, leads: Span[], outages: Span[]}} RaftNode
 * @typedef {{count: number, texts: number, cells: number, hasTimes: boolean, unit: number, span: [number, number], history: [number, number],
 *   names: string[], keys: string[], clients: string[], activity: {faults: Fault[], nodes: RaftNode[]}, finding: number[], found: number | null,
 *   outline: {time: number, nodes: string[], fault: number | null}[]}} Data
 * @typedef {{began: Float64Array, ended: Float64Array, row: Float64Array, kind: Float64Array, key: Float64Array,
 *   value: Float64Array, line: Float64Array, lines: Float64Array, texts: (at: number) => string}} Operations
 * @typedef {{begun: Float64Array, latencies: Float64Array, outcomes: Float64Array, busy: Float64Array}} Cells
 */

/** @param {string} id @returns {string} */
const textOf = (id) => document.getElementById(id)?.textContent ?? "";

/**
 * @param {string} tag @param {string} [text] @param {Record<string, string>} [attributes] @returns {HTMLElement}
 */
function element(tag, text = "", attributes = {}) {
  const made = document.createElement(tag);
  made.textContent = text;
  for (const [name, value] of Object.entries(attributes)) made.setAttribute(name, value);
  return made;
}

/**
 * The index of the first element that is not less than `value`.
 * @param {ArrayLike<number>} sorted @param {number} value @param {number} low @param {number} high
 */
function lowerBound(sorted, value, low = 0, high = sorted.length) {
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (sorted[middle] < value) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** @param {string} base64 @returns {Uint8Array<ArrayBuffer>} */
function decode(base64) {
  // Newer browsers have a native decoder.
  const known = /** @type {any} */ (Uint8Array).fromBase64;
  if (known) return known.call(Uint8Array, base64);
  const text = atob(base64);
  const bytes = new Uint8Array(text.length);
  for (let at = 0; at < bytes.length; at += 1) bytes[at] = text.charCodeAt(at);
  return bytes;
}

/**
 * Adds one byte plane to a column.
 * @param {Float64Array} into @param {Uint8Array} bytes @param {number} scale
 */
function addBytes(into, bytes, scale) {
  for (let at = 0; at < into.length; at += 1) into[at] += bytes[at] * scale;
}

/**
 * Decompresses the columns that `packed.rs` wrote. `column` decodes the next column, given its
 * length, and `rest` returns the remaining bytes.
 * @param {string} id
 */
async function unpack(id) {
  const plain = new Blob([decode(textOf(id))]).stream().pipeThrough(new DecompressionStream("gzip"));
  let bytes = new Uint8Array(await new Response(plain).arrayBuffer());
  return {
    /** @param {number} length */
    column: (length) => {
      const numbers = new Float64Array(length);
      const width = bytes[0];
      for (let place = 0; place < width; place += 1) addBytes(numbers, bytes.subarray(1 + place * length), 256 ** place);
      bytes = bytes.subarray(1 + width * length);
      return numbers;
    },
    rest: () => bytes,
  };
}

/** @param {Data} data @returns {Promise<Cells>} */
async function readCells({ cells, clients }) {
  const { column } = await unpack("cells");
  const begun = column(cells);
  // The histogram has 64 bins, as in `cells.rs`.
  return { begun, latencies: column(cells * 64), outcomes: column(cells * clients.length), busy: column(cells * clients.length) };
}

/** @param {Data} data @returns {Promise<Operations>} */
async function readOperations({ count, texts: textCount, unit }) {
  const { column, rest } = await unpack("packed");
  // Yield between the columns of a long history, to keep the page responsive.
  const next = async (length = count) => {
    if (count > 1e5) await new Promise((done) => setTimeout(done));
    return column(length);
  };
  const [began, ended] = [await next(), await next()];
  let time = 0;
  for (let at = 0; at < count; at += 1) {
    time += began[at];
    ended[at] = ended[at] === 0 ? Infinity : (time + ended[at] - 1) * unit;
    began[at] = time * unit;
  }
  const [row, kind, key, value, line] = [await next(), await next(), await next(), await next(), await next()];
  for (let at = 0, last = 0; at < count; at += 1) {
    last += line[at] % 2 === 0 ? line[at] / 2 : -(line[at] + 1) / 2;
    line[at] = last;
  }
  const [lines, ends] = [await next(), await next(textCount)];
  for (let at = 1; at < textCount; at += 1) ends[at] += ends[at - 1];
  const [bytes, decoder] = [rest(), new TextDecoder()];
  const texts = (/** @type {number} */ which) => decoder.decode(bytes.subarray(which === 0 ? 0 : ends[which - 1], ends[which]));
  return { began, ended, row, kind, key, value, line, lines, texts };
}

/** Steps through the messages. @param {HTMLElement} sequence */
function showSteps(sequence) {
  /** @type {[number, number, string][]} */
  const states = JSON.parse(textOf("states"));
  const lines = /** @type {HTMLElement[]} */ ([...sequence.querySelectorAll("ol > li")]);
  const shown = /** @type {HTMLElement[]} */ ([...sequence.querySelectorAll(".state")]);
  const controls = /** @type {HTMLElement} */ (sequence.querySelector(".controls"));
  const list = /** @type {HTMLElement} */ (sequence.querySelector("ol"));
  controls.hidden = false;

  let current = lines.length - 1;
  /** @param {number} at @param {boolean} scrolls */
  const go = (at, scrolls) => {
    lines[current].removeAttribute("aria-current");
    current = at;
    const line = lines[current];
    line.setAttribute("aria-current", "step");
    const time = Number(line.dataset.t);
    /** @type {string[]} */
    const now = shown.map(() => "");
    for (const [since, node, state] of states) {
      if (since > time) break;
      now[node] = state;
    }
    shown.forEach((place, node) => (place.textContent = now[node]));
    if (scrolls) {
      const head = /** @type {HTMLElement} */ (sequence.querySelector(".head")).offsetHeight;
      const top = line.offsetTop - sequence.offsetTop;
      if (top < sequence.scrollTop + head || top > sequence.scrollTop + sequence.clientHeight - 40) {
        sequence.scrollTop = top - head - (sequence.clientHeight - head) / 2;
      }
    }
  };

  /** @param {number} by */
  const step = (by) => {
    let at = current + by;
    while (at >= 0 && at < lines.length && lines[at].offsetParent === null) at += by;
    if (at >= 0 && at < lines.length) go(at, true);
  };

  controls.addEventListener("click", (event) => {
    const by = event.target instanceof HTMLElement ? event.target.dataset.step : undefined;
    if (by !== undefined) step(Number(by));
  });
  list.addEventListener("click", (event) => {
    const line = event.target instanceof Element ? event.target.closest("li") : null;
    if (line) go(lines.indexOf(/** @type {HTMLElement} */ (line)), false);
  });
  list.addEventListener("keydown", (event) => {
    if (event.key !== "ArrowDown" && event.key !== "ArrowUp") return;
    step(event.key === "ArrowDown" ? 1 : -1);
    event.preventDefault();
  });

  const hide = /** @type {HTMLInputElement} */ (controls.querySelector("input"));
  const apply = () => sequence.classList.toggle("hide-quiet", hide.checked);
  hide.addEventListener("change", apply);
  apply();

  while (current > 0 && lines[current].offsetParent === null) current -= 1;
  go(current, true);
}

/** Expands the history lines when the URL's fragment names one. */
function openRecords() {
  if (!location.hash.startsWith("#line-")) return;
  const records = /** @type {HTMLDetailsElement | null} */ (document.getElementById("records"));
  if (records) records.open = true;
  document.getElementById(location.hash.slice(1))?.scrollIntoView({ block: "center" });
}

addEventListener("hashchange", openRecords);
openRecords();
const sequence = document.getElementById("sequence");
// Stepping skips hidden lines, so it must wait until the section is opened.
sequence?.closest("details")?.addEventListener("toggle", () => showSteps(sequence), { once: true });
const whole = document.getElementById("whole");
const data = /** @type {Data | null} */ (JSON.parse(textOf("data")));
/** @param {unknown} error */
const cannotShow = (error) => whole?.replaceChildren(element("p", `This browser cannot show the operations: ${error}`));
if (whole && data && (data.count > 0 || (data.findings[0]?.steps ?? []).length > 0)) {
  // The operations are at the end of the page, which may still be loading.
  const isLoaded = new Promise((done) => (document.readyState === "loading" ? addEventListener("DOMContentLoaded", done) : done(null)));
  const operations = isLoaded.then(() => readOperations(data));
  const cells = data.cells > 0 ? readCells(data) : operations.then(() => null);
  cells.then((cells) => showWhole(whole, data, cells, operations)).catch(cannotShow);
} else if (whole) {
  whole.replaceChildren(element("p", "There are no operations."));
}
