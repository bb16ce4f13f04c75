// @ts-check
// The script's input, which `timeline.rs` writes, and the decoder of its columns. Times are in microseconds, except those of steps.
"use strict";
/* exported BINS, BINS_PER_OCTAVE, readCells, readOperations */
/* global textOf */

/**
 * @typedef {{from: number, to: number, what: string}} Span
 * @typedef {{id: number, name: string, description: string, targets: string[], from: number, to: number, effective: boolean}} Fault
 * @typedef {{name: string, leads: Span[], outages: Span[]}} RaftNode
 * @typedef {{time: number, nodes: string[], fault: number | null}} Step in nanoseconds
 * @typedef {{anchor: string, found: number | null, steps: Step[], cited: number[], marked: number | null}} Finding
 * @typedef {{count: number, texts: number, cells: number, hasTimes: boolean, unit: number, span: [number, number], history: [number, number],
 *   names: string[], keys: string[], clients: string[], nodeNames: string[], activity: {faults: Fault[], nodes: RaftNode[]},
 *   findings: Finding[]}} Data
 * @typedef {Record<"began" | "ended" | "row" | "kind" | "key" | "value" | "line" | "lines" | "sentTo" | "answeredBy" | "process", Float64Array>
 *   & {texts: (at: number) => string}} Columns
 * @typedef {{begun: Float64Array, latencies: Float64Array, outcomes: Float64Array, busy: Float64Array}} Cells
 */

/** The latency histogram of `cells.rs`. */
const [BINS, BINS_PER_OCTAVE] = [64, 2.5];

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
  return { begun, latencies: column(cells * BINS), outcomes: column(cells * clients.length), busy: column(cells * clients.length) };
}

/** Decodes zigzag encoding. @param {number} code */
const signed = (code) => (code % 2 === 0 ? code / 2 : -(code + 1) / 2);

/** @param {Data} data @returns {Promise<Columns>} */
async function readOperations({ count, texts: textCount, unit, clients }) {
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
    last += signed(line[at]);
    line[at] = last;
  }
  const [lines, sentTo, answeredBy, process, ends] = [await next(), await next(), await next(), await next(), await next(textCount)];
  const processes = new Float64Array(clients.length);
  for (let at = 0; at < count; at += 1) {
    // A number that is not exact is not shown.
    processes[row[at]] += Number.isSafeInteger(process[at]) ? signed(process[at]) : NaN;
    process[at] = processes[row[at]];
  }
  for (let at = 1; at < textCount; at += 1) ends[at] += ends[at - 1];
  const [bytes, decoder] = [rest(), new TextDecoder()];
  const texts = (/** @type {number} */ which) => decoder.decode(bytes.subarray(which === 0 ? 0 : ends[which - 1], ends[which]));
  return { began, ended, row, kind, key, value, line, lines, sentTo, answeredBy, process, texts };
}
