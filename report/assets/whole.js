// @ts-check
// The timeline of the whole run, which opens at the finding. It draws the summary cells (see `cells.rs`) while a long history
// is being decoded, and whenever too many operations are in view.
"use strict";
/* exported showWhole */
/* global element, lowerBound */

/** @typedef {{y: number, height: number, draw: (y: number, height: number) => void, hit?: (time: number, y: number) => void, label: string}} Part */

/** If more than this many operations are in view, the summary cells are drawn instead. */
const IN_VIEW_MAX = 65536;
/** The latency histogram of `cells.rs`. */
const [BINS, BINS_PER_OCTAVE] = [64, 2.5];
/** @param {number} micros */
const binOf = (micros) => Math.min(BINS - 1, Math.log2(micros + 1) * BINS_PER_OCTAVE);
/** The outcomes by rank. Operations that share a pixel show the outcome of highest rank. */
const RANKED = ["", "failed", "ok", "unknown"];
/** The ranks of the outcomes ok, failed and unknown. */
const RANKS = [2, 1, 3];

/**
 * @param {HTMLElement} place @param {Data} data @param {Cells | null} cells of a long history
 * @param {Promise<Operations>} operations
 */
function showWhole(place, data, cells, operations) {
  const outcomes = ["ok", "failed", "unknown"];
  const [first, last] = [data.span[0], Math.max(data.span[1], data.span[0] + 1)];
  let [from, to] = [first, last];
  let selected = -1;

  // Empty until the operations are decoded.
  const none = new Float64Array(0);
  /** @type {Operations} */
  let all = { began: none, ended: none, row: none, kind: none, key: none, value: none, line: none, lines: none, texts: () => "" };
  /** The indexes of each client's operations. @type {Uint32Array[]} */
  let rows = data.clients.map(() => new Uint32Array(0));
  /** Whether the view is drawn from operations instead of cells. */
  let isExact = false;
  /** The lowest and the highest occupied latency bin. */
  let [lowest, highest] = [BINS, 0];

  /** @param {Operations} read */
  const take = (read) => {
    all = read;
    const counts = new Uint32Array(rows.length);
    for (let at = 0; at < data.count; at += 1) counts[all.row[at]] += 1;
    rows = Array.from(counts, (count) => new Uint32Array(count));
    counts.fill(0);
    for (let at = 0; at < data.count; at += 1) rows[all.row[at]][counts[all.row[at]]++] = at;
    for (let at = 0; at < data.count && !cells; at += 1) {
      if (all.kind[at] % 4 !== 0) continue;
      const bin = Math.floor(binOf(all.ended[at] - all.began[at]));
      [lowest, highest] = [Math.min(lowest, bin), Math.max(highest, bin)];
    }
  };

  // Prefix sums of the invocations per cell.
  const begun = new Float64Array((cells?.begun.length ?? 0) + 1);
  cells?.begun.forEach((count, cell) => (begun[cell + 1] = begun[cell] + count));
  cells?.latencies.forEach((count, at) => {
    if (count > 0) [lowest, highest] = [Math.min(lowest, at % BINS), Math.max(highest, at % BINS)];
  });
  /** The fractional cell index of a time. @param {number} time */
  const cellAt = (time) => {
    const part = (time - data.history[0]) / Math.max(1, data.history[1] - data.history[0]);
    return Math.min(data.cells, Math.max(0, part * data.cells));
  };
  /** The number of invocations before a time. @param {number} time */
  const begunBefore = (time) => {
    if (all.began.length > 0) return lowerBound(all.began, time);
    const cell = cellAt(time);
    const whole = Math.min(data.cells - 1, Math.floor(cell));
    return begun[whole] + (cell - whole) * (begun[whole + 1] - begun[whole]);
  };
  /** The index of a client's first invocation at or after a time. @param {Uint32Array} row @param {number} time */
  const firstFrom = (row, time) => lowerBound(row, lowerBound(all.began, time));

  // Overlapping faults get separate rows.
  /** @type {number[]} */
  const ends = [];
  const faults = data.activity.faults.map((fault) => {
    let row = ends.findIndex((end) => end <= fault.from);
    if (row < 0) row = ends.length < 8 ? ends.length : 7;
    ends[row] = fault.to;
    return { ...fault, row };
  });

  const canvas = /** @type {HTMLCanvasElement} */ (
    element("canvas", "", {
      tabindex: "0",
      role: "application",
      "aria-label": "All operations, faults and leaders over time. Arrow keys move, plus and minus zoom, comma and full stop select the previous and next operation.",
    })
  );
  const about = /** @type {HTMLOutputElement} */ (element("output", "Click an operation or a fault for details.", { "aria-live": "polite" }));
  const controls = element("div", "", { class: "controls" });
  const context = /** @type {CanvasRenderingContext2D} */ (canvas.getContext("2d"));
  const GUTTER = 110;
  let [width, height, drawn] = [0, 0, false];
  /** @type {Record<string, string>} */
  let colour = {};
  const x = (/** @type {number} */ time) => GUTTER + ((time - from) / (to - from)) * (width - GUTTER);
  const timeAt = (/** @type {number} */ at) => from + ((at - GUTTER) / (width - GUTTER)) * (to - from);

  /** @param {number} time */
  const clock = (time) => {
    if (!data.hasTimes) return `event ${Math.round(time)}`;
    const digits = to - from > 2e7 ? 1 : to - from > 2e5 ? 3 : 6;
    return `${(time / 1e6).toFixed(digits)} s`;
  };
  /** @param {number} micros */
  const duration = (micros) => (micros >= 1e6 ? `${(micros / 1e6).toFixed(2)} s` : micros >= 1e3 ? `${(micros / 1e3).toFixed(1)} ms` : micros >= 10 ? `${Math.round(micros)} µs` : `${Math.round(micros * 1000)} ns`);

  /** @param {number} at */
  const valueOf = (at) => {
    const code = all.value[at];
    if (code === 0) return "";
    if (code % 2 === 0) return all.texts(code / 2 - 1);
    const number = (code - 1) / 2;
    return String(number % 2 === 0 ? number / 2 : -(number + 1) / 2);
  };
  /** @param {number} at */
  const describe = (at) => {
    const key = all.key[at] === 0 ? "" : ` ${data.keys[all.key[at] - 1]}`;
    const value = valueOf(at);
    return `${data.names[all.kind[at] >>> 2]}${key}${value === "" ? "" : ` ${value}`}`;
  };

  /** A bar with its label, if there is room. @param {number} a @param {number} b @param {number} y @param {number} h @param {string} fill @param {string} label */
  const bar = (a, b, y, h, fill, label) => {
    const [left, right] = [Math.max(GUTTER, x(a)), Math.min(width, x(b))];
    if (right < GUTTER || left > width) return;
    context.fillStyle = fill;
    context.fillRect(left, y, Math.max(1, right - left), h);
    if (label !== "" && h >= 11 && right - left > 26) {
      context.save();
      context.beginPath();
      context.rect(left, y, right - left, h);
      context.clip();
      context.fillStyle = colour.ground;
      context.fillText(label, left + ((data.findings[0]?.steps ?? []).length > 0 ? 11 : 3), y + h / 2);
      context.restore();
    }
  };

  // Thousands of buckets are painted into a small image, which is then scaled up.
  const picture = document.createElement("canvas");
  const pictureContext = /** @type {CanvasRenderingContext2D} */ (picture.getContext("2d"));
  /**
   * @param {number} columns @param {number} lines @param {[number, number, number, number]} place
   * @param {(paint: (column: number, line: number, style: string, alpha: number) => void) => void} fill
   */
  const stretched = (columns, lines, place, fill) => {
    const image = pictureContext.createImageData(columns, lines);
    /** @type {Record<string, number>} */
    const known = {};
    fill((column, line, style, alpha) => {
      if (known[style] === undefined) {
        // Browsers normalise a colour to `#rrggbb`.
        context.fillStyle = colour[style];
        known[style] = parseInt(String(context.fillStyle).slice(1), 16);
      }
      const at = 4 * (line * columns + column);
      image.data[at] = known[style] >> 16;
      image.data[at + 1] = (known[style] >> 8) & 255;
      image.data[at + 2] = known[style] & 255;
      image.data[at + 3] = alpha * 255;
    });
    if (picture.width < columns || picture.height < lines) [picture.width, picture.height] = [columns, Math.max(lines, BINS)];
    pictureContext.putImageData(image, 0, 0);
    context.imageSmoothingEnabled = false;
    context.drawImage(picture, 0, 0, columns, lines, ...place);
  };

  /** @param {number} y */
  const drawAxis = (y) => {
    const rough = ((to - from) / (width - GUTTER)) * 110;
    const power = 10 ** Math.floor(Math.log10(rough));
    const step = [1, 2, 5, 10].map((by) => by * power).find((by) => by >= rough) ?? rough;
    for (let time = Math.ceil(from / step) * step; time <= to; time += step) {
      context.fillStyle = colour.line;
      context.fillRect(x(time), y + 4, 1, height);
      context.fillStyle = colour.soft;
      context.fillText(clock(time), x(time) + 3, y + 9);
    }
  };

  /** @param {number} client @param {number} y @param {number} h */
  const drawClient = (client, y, h) => {
    const row = rows[client];
    const [low, high] = isExact ? [Math.max(0, firstFrom(row, from) - 1), firstFrom(row, to)] : [0, 0];
    const [top, thick] = [y + 1, Math.max(1, h - 2)];
    if (isExact && high - low <= (width - GUTTER) / 2) {
      for (const at of row.subarray(low, high)) {
        if (all.ended[at] < from) continue;
        const outcome = outcomes[all.kind[at] % 4];
        bar(all.began[at], Math.min(all.ended[at], last), top, thick, colour[outcome], describe(at));
        if (at === selected) {
          context.strokeStyle = colour.text;
          context.lineWidth = 2;
          context.strokeRect(x(all.began[at]) - 1, top - 1, Math.max(3, x(Math.min(all.ended[at], last)) - x(all.began[at]) + 2), thick + 2);
        }
      }
      return;
    }

    // There are too many operations to draw individually. Each bucket shows how busy the client
    // was, and the outcome of highest rank.
    const BUCKET = 2;
    const buckets = Math.ceil((width - GUTTER) / BUCKET);
    const [busy, ranks] = [new Float64Array(buckets), new Uint8Array(buckets)];
    /** @param {number} began @param {number} ended @param {number} rank @param {number} share of the time */
    const add = (began, ended, rank, share) => {
      const [left, right] = [(x(began) - GUTTER) / BUCKET, (x(ended) - GUTTER) / BUCKET];
      for (let at = Math.max(0, Math.floor(left)); at < buckets && at <= right; at += 1) {
        busy[at] += share * (Math.min(right, at + 1) - Math.max(left, at));
        ranks[at] = Math.max(ranks[at], rank);
      }
    };

    if (isExact) {
      for (let at = low; at < high; at += 1) {
        const next = at + 1 < row.length ? all.began[row[at + 1]] : last;
        add(all.began[row[at]], Math.min(all.ended[row[at]], next), RANKS[all.kind[row[at]] % 4], 1);
      }
    } else if (cells) {
      const step = (data.history[1] - data.history[0]) / data.cells;
      for (let cell = Math.floor(cellAt(from)); cell < cellAt(to); cell += 1) {
        const [at, began] = [client * data.cells + cell, data.history[0] + cell * step];
        if (cells.outcomes[at] > 0) add(began, began + step, cells.outcomes[at], cells.busy[at] / 255);
      }
    }

    stretched(buckets, 1, [GUTTER, top, buckets * BUCKET, thick], (paint) => {
      ranks.forEach((rank, at) => {
        if (rank > 0) paint(at, 0, RANKED[rank], rank === 3 ? 1 : Math.max(0.25, Math.min(1, busy[at])));
      });
    });
  };

  /** The finding's operations stay visible at any zoom. @param {number} client @param {number} y @param {number} h */
  const drawCited = (client, y, h) => {
    const shortest = ((to - from) / (width - GUTTER)) * 5;
    for (const at of (data.findings[0]?.cited ?? []).filter((one) => all.row[one] === client)) {
      const end = Math.max(Math.min(all.ended[at], last), all.began[at] + shortest);
      bar(all.began[at], end, y + 1, Math.max(1, h - 2), colour.marked, describe(at));
    }
  };

  /** @param {number} y @param {number} h */
  const drawLatency = (y, h) => {
    const bins = Math.max(1, highest - lowest + 1);
    const level = (/** @type {number} */ bin) => y + h - ((bin - lowest + 1) / bins) * h;
    context.fillStyle = colour.soft;
    for (let bin = lowest; bin <= highest; bin += Math.ceil(bins / 4)) {
      context.fillText(data.hasTimes ? duration(2 ** (bin / BINS_PER_OCTAVE)) : "", GUTTER - 52, level(bin) + h / bins / 2);
    }

    const [low, high] = [begunBefore(from), begunBefore(to)];
    const hasDots = isExact && high - low < 8000;
    const BUCKET = hasDots ? 16 : 3;
    /** @type {[number, number, number][]} */
    const quantiles = [];
    const sum = new Uint32Array(BINS);
    const buckets = Math.ceil((width - GUTTER) / BUCKET);

    /** Records the p50 and p99 of the histogram in `sum`. @param {number} at @param {number} total */
    const note = (at, total) => {
      let [seen, half] = [0, -1];
      for (let bin = lowest; bin <= highest && total > 0; bin += 1) {
        seen += sum[bin];
        if (half < 0 && seen >= total / 2) half = bin;
        if (seen >= total * 0.99) {
          quantiles.push([GUTTER + (at + 0.5) * BUCKET, level(half) + h / bins / 2, level(bin) + h / bins / 2]);
          break;
        }
      }
    };

    /** Fills `sum` with a bucket's latency histogram. @param {number} at @returns {number} its total */
    const count = (at) => {
      sum.fill(0);
      const [start, until] = [timeAt(GUTTER + at * BUCKET), timeAt(GUTTER + (at + 1) * BUCKET)];
      if (isExact) {
        const end = lowerBound(all.began, until, low, high);
        for (let one = lowerBound(all.began, start, low, high); one < end; one += 1) {
          if (all.kind[one] % 4 !== 0) continue;
          const bin = binOf(all.ended[one] - all.began[one]);
          sum[Math.floor(bin)] += 1;
          if (hasDots) context.fillRect(x(all.began[one]) - 1, level(bin - 0.5) - 1, 2.5, 2.5);
        }
      } else if (cells) {
        const cell = Math.floor(cellAt(start));
        for (let one = cell * BINS; one < Math.max(cell + 1, Math.floor(cellAt(until))) * BINS; one += 1) sum[one % BINS] += cells.latencies[one] ?? 0;
      }
      return sum.reduce((total, count) => total + count, 0);
    };

    if (hasDots) {
      context.fillStyle = colour.ok;
      for (let at = 0; at < buckets; at += 1) note(at, count(at));
    } else {
      stretched(buckets, bins, [GUTTER, y, buckets * BUCKET, h], (paint) => {
        for (let at = 0; at < buckets; at += 1) {
          const total = count(at);
          for (let bin = lowest; bin <= highest; bin += 1) {
            if (sum[bin] > 0) paint(at, highest - bin, "ok", Math.min(1, 0.2 + sum[bin] / total));
          }
          note(at, total);
        }
      });
    }

    for (const [which, dash] of /** @type {[1 | 2, number[]][]} */ ([[1, []], [2, [5, 3]]])) {
      context.beginPath();
      context.setLineDash(dash);
      context.strokeStyle = colour.text;
      context.lineWidth = 1.5;
      quantiles.forEach((point, at) => (at === 0 ? context.moveTo(point[0], point[which]) : context.lineTo(point[0], point[which])));
      context.stroke();
      context.setLineDash([]);
    }
  };

  /** @param {number} y @param {number} h */
  const drawRate = (y, h) => {
    const BUCKET = 4;
    /** @type {number[]} */
    const rates = [];
    let before = begunBefore(from);
    for (let at = GUTTER; at < width; at += BUCKET) {
      const next = begunBefore(timeAt(at + BUCKET));
      rates.push(next - before);
      before = next;
    }
    const most = Math.max(1, ...rates);
    context.fillStyle = colour.ok;
    rates.forEach((rate, at) => context.fillRect(GUTTER + at * BUCKET, y + h - (rate / most) * h, BUCKET - 1, (rate / most) * h));
    context.fillStyle = colour.soft;
    const second = most / ((to - from) * (BUCKET / (width - GUTTER)) / 1e6);
    if (data.hasTimes) context.fillText(second >= 10 ? second.toFixed(0) : second.toFixed(1), GUTTER - 52, y + 6);
  };

  /** @type {Part[]} */
  const parts = [];
  const layOut = () => {
    let y = 20;
    parts.length = 0;
    /** @param {number} h @param {string} label @param {Part["draw"]} draw @param {Part["hit"]} [hit] @param {number} [gap] */
    const add = (h, label, draw, hit, gap = 0) => {
      parts.push({ y: y + gap, height: h, draw, hit, label });
      y += h + gap;
    };

    if (faults.length > 0) {
      const shown = (/** @type {{to: number, from: number}} */ one) => one.to >= from && one.from <= to;
      add(
        ends.length * 15,
        "faults",
        (top) => {
          for (const fault of faults.filter(shown)) {
            context.globalAlpha = fault.effective ? 1 : 0.4;
            bar(fault.from, fault.to, top + fault.row * 15 + 1, 13, colour.fault, fault.description);
          }
          context.globalAlpha = 1;
        },
        (time, at) => {
          const row = Math.floor(at / 15);
          const near = ((to - from) / width) * 3;
          const fault = faults.find((one) => one.row === row && one.from - near <= time && one.to + near >= time);
          if (fault) {
            const effect = fault.effective ? "" : " No effect was observed.";
            about.textContent = `Fault ${fault.name} on ${fault.targets.join(", ") || "the cluster"}, from ${clock(fault.from)} to ${clock(fault.to)}.${effect}`;
          }
        },
      );
    }

    data.activity.nodes.forEach((node, at) => {
      const draw = (/** @type {number} */ top) => {
        for (const span of node.leads) bar(span.from, span.to, top + 1, 15, colour.leader, span.what);
        for (const span of node.outages) bar(span.from, span.to, top + 5, 12, colour.soft, span.what);
      };
      const hit = (/** @type {number} */ time) => {
        const was = [...node.outages, ...node.leads].find((span) => span.from <= time && span.to >= time);
        const what = was ? (node.leads.includes(was) ? `leads ${was.what}` : `is ${was.what}`) : "does not lead";
        about.textContent = `At ${clock(time)} ${node.name} ${what}.`;
      };
      add(18, node.name, draw, hit, at === 0 ? 6 : 0);
    });

    // Browsers limit the height of a canvas.
    const least = Math.max(1, Math.min(4, Math.floor(8192 / rows.length)));
    const room = Math.max(least, Math.min(18, Math.max(Math.floor(200 / rows.length), Math.min(13, Math.floor(520 / rows.length)))));
    data.clients.forEach((client, at) => {
      const draw = (/** @type {number} */ top, /** @type {number} */ h) => {
        drawClient(at, top, h);
        drawCited(at, top, h);
      };
      const hit = (/** @type {number} */ time) => {
        const near = ((to - from) / width) * 4;
        const before = firstFrom(rows[at], time + near);
        if (before > 0) select(rows[at][before - 1]);
      };
      add(room, room >= 10 || at % Math.ceil(10 / room) === 0 ? client : "", draw, hit, at === 0 ? 6 : 0);
    });

    if (data.hasTimes) add(90, "latency", drawLatency, undefined, 10);
    add(50, data.hasTimes ? "per second" : "invoked", drawRate, undefined, 10);
    height = y + 6;
  };

  /**
   * Marks the time of the finding. In a standalone history, that is the last completion of a cited
   * operation.
   */
  const drawFinding = () => {
    const endOf = (/** @type {number} */ at) => (all.ended[at] === Infinity ? all.began[at] : all.ended[at]);
    const time = (data.findings[0]?.found ?? null) ?? (data.findings[0]?.cited ?? []).reduce((latest, at) => Math.max(latest, endOf(at)), -Infinity);
    if (!(time >= from && time <= to)) return;
    const label = `finding at ${clock(time)}`;
    const room = context.measureText(label).width + 10;
    const left = Math.min(x(time) - room / 2, width - room);
    context.fillStyle = colour.ground;
    context.fillRect(x(time) - 2, 0, 4, height);
    context.fillStyle = colour.marked;
    context.fillRect(x(time) - 1, 0, 2, height);
    context.fillRect(left, 0, room, 17);
    context.fillStyle = colour.ground;
    context.fillText(label, left + 5, 9);
  };

  /** Repeats the numbers of the page's first sentences, in the rows of their faults and nodes. */
  const drawOutline = () => {
    const firstNode = faults.length > 0 ? 1 : 0;
    /** The right edge of the last number in each row. @type {Map<number, number>} */
    const taken = new Map();
    context.textAlign = "center";
    ;    (data.findings[0]?.steps ?? []).forEach((event, at) => {
      const time = event.time / 1e3;
      const fault = faults.find((one) => one.id === event.fault);
      const node = Math.max(0, data.activity.nodes.findIndex((one) => one.name === event.nodes[0]));
      const y = fault ? parts[0].y + fault.row * 15 + 7 : parts[firstNode + node].y + 9;
      if (time < from || time > to) return;

      const centre = Math.max(x(time), (taken.get(y) ?? 0) + 8);
      taken.set(y, centre + 8);
      context.beginPath();
      context.arc(centre, y, 8, 0, 2 * Math.PI);
      context.fillStyle = colour.text;
      context.fill();
      context.fillStyle = colour.ground;
      context.fillText(String(at + 1), centre, y + 1);
    });
    context.textAlign = "start";
  };

  const draw = () => {
    drawn = true;
    const style = getComputedStyle(document.documentElement);
    for (const name of ["ground", "text", "soft", "line", "panel", "ok", "failed", "unknown", "marked", "fault", "leader"]) {
      colour[name] = style.getPropertyValue(`--${name}`);
    }
    const scale = window.devicePixelRatio || 1;
    width = Math.max(320, place.clientWidth);
    isExact = all.began.length > 0 && (!cells || begunBefore(to) - begunBefore(from) <= IN_VIEW_MAX);
    layOut();
    if (canvas.width !== Math.round(width * scale) || canvas.height !== Math.round(height * scale)) {
      [canvas.width, canvas.height] = [Math.round(width * scale), Math.round(height * scale)];
      canvas.style.height = `${height}px`;
    }
    context.setTransform(scale, 0, 0, scale, 0, 0);
    context.fillStyle = colour.ground;
    context.fillRect(0, 0, width, height);
    context.font = "11px system-ui, sans-serif";
    context.textBaseline = "middle";
    drawAxis(0);
    for (const part of parts) part.draw(part.y, part.height);
    context.fillStyle = colour.ground;
    context.fillRect(0, 20, GUTTER - 56, height);
    for (const part of parts) {
      context.fillStyle = colour.text;
      context.fillText(part.label, 4, part.y + Math.min(part.height, 18) / 2, GUTTER - 58);
    }
    drawFinding();
    drawOutline();
    canvas.dataset.drawn = String(Number(canvas.dataset.drawn ?? 0) + 1);
  };
  const scheduleDraw = () => {
    if (drawn) {
      drawn = false;
      requestAnimationFrame(draw);
    }
  };

  /** @param {number} start @param {number} end */
  const view = (start, end) => {
    const least = data.hasTimes ? 20 * data.unit : 4;
    const length = Math.min(last - first, Math.max(least, end - start));
    from = Math.min(Math.max(first, start), last - length);
    to = from + length;
    scheduleDraw();
  };
  /** @param {number} by @param {number} around */
  const zoom = (by, around = (from + to) / 2) => view(around - (around - from) * by, around + (to - around) * by);

  /** @param {number} at */
  const select = (at) => {
    selected = at;
    const line = all.line[at];
    const ended = all.ended[at] === Infinity ? "never completed" : data.hasTimes ? `took ${duration(all.ended[at] - all.began[at])}` : "";
    const lines = all.lines[at] === 0 ? `line ${line}` : `lines ${line} and ${line + all.lines[at]}`;
    const says = ["took effect", "did not take effect", "has an unknown outcome"][all.kind[at] % 4];
    about.textContent = `${data.clients[all.row[at]]}: ${describe(at)} at ${clock(all.began[at])}, ${ended}; ${says} (${lines} of the history).`;
    const record = document.getElementById(`line-${line}`);
    if (record) about.append(" ", element("a", "Its record", { href: `#line-${line}` }));

    // The neighbouring operations on the same key.
    /** @type {number[]} */
    const near = [];
    for (const step of [-1, 1]) {
      let found = 0;
      for (let other = at + step, looked = 0; other >= 0 && other < data.count && found < 3 && looked < 100000; other += step, looked += 1) {
        if (all.key[other] !== all.key[at]) continue;
        found += 1;
        near.push(other);
      }
    }

    if (near.length > 0) {
      const list = element("ol");
      for (const other of near.sort((a, b) => a - b)) {
        const item = element("li");
        const button = element("button", `${clock(all.began[other])} ${data.clients[all.row[other]]}: ${describe(other)} (${outcomes[all.kind[other] % 4]})`, { type: "button" });
        button.addEventListener("click", () => reveal(other));
        item.append(button);
        list.append(item);
      }
      about.append(element("div", "On the same key:"), list);
    }
    scheduleDraw();
  };

  /** Selects an operation and moves to it. @param {number} at */
  const reveal = (at) => {
    if (all.began.length === 0) return;
    const time = all.began[at];
    if (time < from || time > to) view(time - (to - from) / 2, time + (to - from) / 2);
    select(at);
  };

  const viewFinding = () => {
    const marked = all.began.length > 0 ? (data.findings[0]?.cited ?? []) : [];
    const ofOperations = marked.flatMap((at) => [all.began[at], all.ended[at]]).filter(Number.isFinite);
    const ofOutline = (data.findings[0]?.steps ?? []).map((event) => event.time / 1e3);
    const times = [...(ofOutline.length > 0 ? ofOutline : ofOperations), ...((data.findings[0]?.found ?? null) === null ? [] : [(data.findings[0]?.found ?? null)])];
    if (times.length === 0) return;

    const [start, end] = [Math.min(...times), Math.max(...times)];
    const room = end > start ? Math.max(end - start, 100 * data.unit) * 0.2 : 2e5;
    view(start - room, end + room);
  };
  const toFinding = () => {
    viewFinding();
    if (all.began.length > 0 && (data.findings[0]?.cited ?? []).length > 0) select((data.findings[0]?.cited ?? [])[(data.findings[0]?.cited ?? []).length - 1]);
  };

  /** @param {string} label @param {() => void} act */
  const control = (label, act) => {
    const button = element("button", label, { type: "button" });
    button.addEventListener("click", act);
    controls.append(button);
  };
  control("whole", () => view(first, last));
  if ((data.findings[0]?.cited ?? []).length > 0 || (data.findings[0]?.found ?? null) !== null) control("finding", toFinding);
  control("−", () => zoom(2));
  control("+", () => zoom(0.5));
  control("◀", () => view(from - (to - from) / 2, to - (to - from) / 2));
  control("▶", () => view(from + (to - from) / 2, to + (to - from) / 2));
  controls.append(element("span", "Drag to move, Ctrl and the wheel or two fingers to zoom. Lines: p50 and p99 latency.", { class: "hint" }));

  /** @type {Map<number, number>} */
  const pointers = new Map();
  let moved = 0;
  canvas.addEventListener("pointerdown", (event) => {
    pointers.set(event.pointerId, event.offsetX);
    canvas.setPointerCapture(event.pointerId);
    moved = 0;
  });
  canvas.addEventListener("pointermove", (event) => {
    const before = pointers.get(event.pointerId);
    if (before === undefined) return;
    const others = [...pointers].filter(([id]) => id !== event.pointerId).map(([, at]) => at);
    pointers.set(event.pointerId, event.offsetX);
    moved += Math.abs(event.offsetX - before);
    if (others.length > 0) {
      const [old, now] = [Math.abs(before - others[0]), Math.abs(event.offsetX - others[0])];
      if (old > 10 && now > 10) zoom(old / now, timeAt((event.offsetX + others[0]) / 2));
    } else {
      const by = ((before - event.offsetX) / (width - GUTTER)) * (to - from);
      view(from + by, to + by);
    }
  });

  for (const name of ["pointerup", "pointercancel"]) {
    canvas.addEventListener(name, (event) => {
      const pointer = /** @type {PointerEvent} */ (event);
      pointers.delete(pointer.pointerId);
      if (name === "pointerup" && moved < 4 && pointer.offsetX > GUTTER - 56) {
        const part = parts.find(({ y, height: h }) => pointer.offsetY >= y && pointer.offsetY < y + h);
        part?.hit?.(timeAt(pointer.offsetX), pointer.offsetY - part.y);
      }
    });
  }

  canvas.addEventListener(
    "wheel",
    (event) => {
      if (event.ctrlKey || event.metaKey) zoom(event.deltaY > 0 ? 1.25 : 0.8, timeAt(event.offsetX));
      else if (Math.abs(event.deltaX) > Math.abs(event.deltaY)) {
        const by = (event.deltaX / width) * (to - from);
        view(from + by, to + by);
      } else return;
      event.preventDefault();
    },
    { passive: false },
  );

  canvas.addEventListener("keydown", (event) => {
    const part = (to - from) / 10;
    /** @type {Record<string, () => void>} */
    const acts = {
      ArrowLeft: () => view(from - part, to - part),
      ArrowRight: () => view(from + part, to + part),
      "+": () => zoom(0.5),
      "=": () => zoom(0.5),
      "-": () => zoom(2),
      0: () => view(first, last),
      ".": () => reveal(Math.min(data.count - 1, selected < 0 ? lowerBound(all.began, from) : selected + 1)),
      ",": () => reveal(Math.max(0, selected < 0 ? lowerBound(all.began, from) : selected - 1)),
    };
    if (event.key in acts && !event.ctrlKey && !event.metaKey && !event.altKey) {
      acts[event.key]();
      event.preventDefault();
    }
  });

  place.replaceChildren(canvas, controls, about);
  viewFinding();
  if (cells) draw();
  operations.then(
    (read) => {
      take(read);
      viewFinding();
      draw();
      canvas.dataset.complete = "true";
    },
    (error) => (about.textContent = `Individual operations cannot be shown: ${error}`),
  );
  new ResizeObserver(scheduleDraw).observe(place);
  matchMedia("(prefers-color-scheme: dark)").addEventListener("change", scheduleDraw);
  // Printing uses the light colours, and does not wait for the next frame.
  for (const name of ["beforeprint", "afterprint"]) window.addEventListener(name, draw);
}

