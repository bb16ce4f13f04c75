// @ts-check
// Queries over the operations. The summary cells (see `cells.rs`) answer them while a long history is being decoded, and
// whenever too many operations are in view.
"use strict";
/* exported Operations, RANKED, latencyOfBin */
/* global BINS, BINS_PER_OCTAVE, clamp, lowerBound */

/** @typedef {"ok" | "failed" | "unknown"} Outcome */

/** If more than this many operations are in view, the summary cells are drawn instead. */
const IN_VIEW_MAX = 65536;
/** In the order of `operation.rs`. @type {Outcome[]} */
const OUTCOMES = ["ok", "failed", "unknown"];
/** The outcomes by their rank in `cells.rs`. Operations that share a pixel show the outcome of highest rank. */
const RANKED = ["", "failed", "ok", "unknown"];
const RANKS = OUTCOMES.map((outcome) => RANKED.indexOf(outcome));
const READS = ["read", "get", "r", "dequeue"];

/** @param {number} micros */
const binOf = (micros) => Math.min(BINS - 1, Math.floor(Math.log2(micros + 1) * BINS_PER_OCTAVE));
/** The latency at which a bin begins. @param {number} bin which may be fractional */
const latencyOfBin = (bin) => 2 ** (bin / BINS_PER_OCTAVE) - 1;

class Operations {
  /** @param {Data} data @param {Cells | null} cells of a long history */
  constructor(data, cells) {
    this.data = data;
    this.cells = cells;
    const none = new Float64Array(0);
    /** Empty until the operations are decoded. @type {Columns} */
    this.columns = {
      began: none, ended: none, row: none, kind: none, key: none, value: none, line: none, lines: none, sentTo: none, answeredBy: none,
      process: none,
      texts: () => "",
    };
    /** The indexes of each client's operations. @type {Uint32Array[]} */
    this.rows = data.clients.map(() => new Uint32Array(0));
    /** The least and the greatest latency of a success. */
    this.fastest = Infinity;
    this.slowest = 0;

    this.begunBeforeCell = new Float64Array(data.cells + 1);
    cells?.begun.forEach((count, cell) => (this.begunBeforeCell[cell + 1] = this.begunBeforeCell[cell] + count));
    cells?.latencies.forEach((count, at) => {
      if (count === 0) return;
      this.#noteLatency(latencyOfBin(at % BINS));
      this.#noteLatency(latencyOfBin((at % BINS) + 1));
    });
  }

  /** @param {number} micros */
  #noteLatency(micros) {
    this.fastest = Math.min(this.fastest, micros);
    this.slowest = Math.max(this.slowest, micros);
  }

  /** @param {Columns} columns */
  take(columns) {
    this.columns = columns;
    const { count } = this.data;
    const counts = new Uint32Array(this.rows.length);
    for (let at = 0; at < count; at += 1) counts[columns.row[at]] += 1;
    const rows = Array.from(counts, (length) => new Uint32Array(length));
    counts.fill(0);
    for (let at = 0; at < count; at += 1) rows[columns.row[at]][counts[columns.row[at]]++] = at;
    this.rows = rows;

    for (let at = 0; at < count && !this.cells; at += 1) {
      if (this.outcome(at) === "ok") this.#noteLatency(columns.ended[at] - columns.began[at]);
    }
  }

  get isDecoded() {
    return this.columns.began.length > 0;
  }

  /** Whether an interval is drawn from operations instead of cells. @param {number} from @param {number} to */
  isExact(from, to) {
    return !this.cells || (this.isDecoded && this.begunBefore(to) - this.begunBefore(from) <= IN_VIEW_MAX);
  }

  /** @param {number} at */
  outcome(at) {
    return OUTCOMES[this.columns.kind[at] % 4];
  }

  /** The invocation and the completion, which is the end of the history if there was none. @param {number} at */
  interval(at) {
    return { from: this.columns.began[at], to: Math.min(this.columns.ended[at], this.data.history[1]) };
  }

  /** A standalone history has only processes, several of which may share a row. @param {number} at */
  client(at) {
    const [label, process] = [this.data.clients[this.columns.row[at]], this.columns.process[at]];
    return label.startsWith("process") && !Number.isNaN(process) ? `process ${process}` : label;
  }

  /** Such as `write k1 7` or `read k1 → 7`. @param {number} at */
  describe(at) {
    const { kind, key } = this.columns;
    const [name, value] = [this.data.names[kind[at] >>> 2], this.#value(at)];
    const plainKey = (this.data.keys[key[at] - 1] ?? "").replace(/^"([a-z][\w./-]*)"$/i, "$1");
    const isResult = READS.includes(name) && this.outcome(at) === "ok" && value !== "" && !value.includes("→");
    return [name, plainKey, isResult ? "→" : "", value].filter((part) => part !== "").join(" ");
  }

  /** Decodes a value of `overview.rs`. @param {number} at */
  #value(at) {
    const code = this.columns.value[at];
    if (code === 0) return "";
    if (code % 2 === 0) return this.columns.texts(code / 2 - 1);
    const zigzag = (code - 1) / 2;
    return String(zigzag % 2 === 0 ? zigzag / 2 : -(zigzag + 1) / 2);
  }

  /** The fractional cell index of a time. @param {number} time */
  #cellAt(time) {
    const [first, last] = this.data.history;
    return clamp((time - first) / Math.max(1, last - first), 0, 1) * this.data.cells;
  }

  /** The number of invocations before a time. @param {number} time */
  begunBefore(time) {
    if (this.isDecoded || !this.cells) return lowerBound(this.columns.began, time);
    const cell = this.#cellAt(time);
    const whole = Math.min(this.data.cells - 1, Math.floor(cell));
    return this.begunBeforeCell[whole] + (cell - whole) * this.cells.begun[whole];
  }

  /**
   * A client's invocations in an interval, and up to `earlier` before it.
   * @param {number} client @param {number} from @param {number} to @param {number} earlier
   */
  ofClient(client, from, to, earlier) {
    const row = this.rows[client];
    const position = (/** @type {number} */ time) => lowerBound(row, lowerBound(this.columns.began, time));
    return row.subarray(Math.max(0, position(from) - earlier), position(to));
  }

  /**
   * Visits the periods of an interval in which a client had a pending operation, with the share of the period that it had one.
   * @param {number} client @param {number} from @param {number} to @param {boolean} isExact
   * @param {(from: number, to: number, rank: number, share: number) => void} visit
   */
  eachBusyPeriod(client, from, to, isExact, visit) {
    const { cells, data, columns: { began, ended, kind } } = this;
    if (isExact || !cells) {
      const own = this.ofClient(client, from, to, 1);
      for (let place = 0; place < own.length; place += 1) {
        const [at, next] = [own[place], place + 1 < own.length ? began[own[place + 1]] : data.history[1]];
        visit(began[at], Math.min(ended[at], next), RANKS[kind[at] % 4], 1);
      }
      return;
    }

    const [length, end] = [(data.history[1] - data.history[0]) / data.cells, this.#cellAt(to)];
    for (let cell = Math.floor(this.#cellAt(from)); cell < end; cell += 1) {
      const [at, start] = [client * data.cells + cell, data.history[0] + cell * length];
      if (cells.outcomes[at] > 0) visit(start, start + length, cells.outcomes[at], cells.busy[at] / 255);
    }
  }

  /**
   * Visits the successes that were invoked in an interval.
   * @param {number} from @param {number} to @param {(began: number, latency: number) => void} visit
   */
  eachSuccess(from, to, visit) {
    const { began, ended } = this.columns;
    for (let at = lowerBound(began, from); at < began.length && began[at] < to; at += 1) {
      if (this.outcome(at) === "ok") visit(began[at], ended[at] - began[at]);
    }
  }

  /** The invocation of the last success before a time, if there was one. @param {number} time */
  lastSuccessBefore(time) {
    let at = lowerBound(this.columns.began, time) - 1;
    while (at >= 0 && this.outcome(at) !== "ok") at -= 1;
    return at < 0 ? null : this.columns.began[at];
  }

  /** The latency histogram of an interval. @param {number} from @param {number} to @param {boolean} isExact */
  histogram(from, to, isExact) {
    const counts = new Uint32Array(BINS);
    if (isExact || !this.cells) {
      this.eachSuccess(from, to, (_, latency) => (counts[binOf(latency)] += 1));
      return counts;
    }

    const [first, end] = [Math.floor(this.#cellAt(from)), Math.ceil(this.#cellAt(to))];
    for (let at = first * BINS; at < end * BINS; at += 1) counts[at % BINS] += this.cells.latencies[at];
    return counts;
  }
}
