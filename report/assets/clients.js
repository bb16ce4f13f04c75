// @ts-check
// The lanes of the clients. Operations that the finding does not cite are pale.
"use strict";
/* exported clientLanes */
/* global CITED_LANE, HIT_SLACK, RANKED, Track, clamp, drawCited, labelledOf, layOutCited */

/** The height of a client's lane, and the total height to which the lanes of many clients shrink. */
const [CLIENT_LANE, CLIENT_LANES_TOTAL] = [15, 520];
/** The height below which lanes shrink only for the sake of the browsers' limit on the height of a canvas. */
const [THIN_LANE, CANVAS_HEIGHT_MAX] = [4, 8192];
/** With more clients than this, those of the finding come first, so that they are on one screen. */
const IN_ORDER_MAX = 24;
/** Operations are drawn individually if each has this many pixels on average, and otherwise in buckets of this width. */
const [PIXELS_PER_OPERATION, BUCKET] = [4, 2];
/** A late reply may complete an operation after its client has invoked others. This many are considered. */
const OVERTAKEN_MAX = 16;

/**
 * @param {Frame} frame @param {Operations} operations @param {Finding | undefined} finding
 * @param {(at: number) => Selected} selectionOf @returns {Lane[]}
 */
function clientLanes(frame, operations, finding, selectionOf) {
  const { clients } = operations.data;
  const thinnest = clamp(Math.floor(CANVAS_HEIGHT_MAX / clients.length), 1, THIN_LANE);
  const usual = clamp(Math.floor(CLIENT_LANES_TOTAL / clients.length), thinnest, CLIENT_LANE);
  const isExact = operations.isExact(frame.from, frame.to);

  /** @type {number[][]} */
  const citedByClient = clients.map(() => []);
  for (const at of finding && operations.isDecoded ? finding.cited : []) citedByClient[operations.columns.row[at]].push(at);
  const labelled = finding ? labelledOf(finding) : new Set();

  const lanes = clients.map((name, client) => {
    const isCited = citedByClient[client].some((at) => labelled.has(at));
    const cited = layOutCited(frame, operations, citedByClient[client], labelled, finding?.marked ?? null);
    const lines = 1 + cited.reduce((most, { label }) => Math.max(most, label?.line ?? 0), 0);
    const [barHeight, inset] = isCited ? [CLIENT_LANE - 2, 3] : [Math.max(1, usual - 2), usual > 2 ? 1 : 0];

    const draw = (/** @type {number} */ top) => {
      const own = isExact ? operations.ofClient(client, frame.from, frame.to, OVERTAKEN_MAX) : null;
      if (own && own.length <= OVERTAKEN_MAX + (frame.right - frame.left) / PIXELS_PER_OPERATION) {
        drawOperations(frame, operations, own, cited, top + inset, barHeight);
      } else {
        drawBuckets(frame, operations, client, isExact, top + inset, barHeight);
      }
    };

    /** @param {number} x @param {number} y */
    const hit = (x, y) => {
      const line = Math.floor(y / CITED_LANE);
      const covers = (/** @type {Extent} */ { left, right }) => left - 1 <= x && x <= right + 1;
      const named = cited.find(({ bar, label }) => (line === 0 && covers(bar)) || (label?.line === line && covers(label)));
      const at = named?.at ?? (line === 0 ? operationNear(frame, operations, client, x) : undefined);
      return at === undefined ? null : selectionOf(at);
    };

    const drawOnTop = (/** @type {number} */ top) => drawCited(frame, cited, top, isCited ? CITED_LANE : usual);
    return { id: `client ${client}`, name, isCited, height: isCited ? lines * CITED_LANE : usual, draw, drawOnTop, hit };
  });
  return lanes.length > IN_ORDER_MAX ? lanes.sort((a, b) => Number(b.isCited) - Number(a.isCited)) : lanes;
}

/** The client's latest operation under a pixel, or else close to it. @param {Frame} frame @param {Operations} operations @param {number} client @param {number} x */
function operationNear(frame, operations, client, x) {
  const within = (/** @type {number} */ slack) => {
    const [from, to] = [frame.timeAt(x - slack), frame.timeAt(x + slack)];
    return operations.ofClient(client, from, to, OVERTAKEN_MAX).filter((at) => operations.interval(at).to >= from).at(-1);
  };
  return within(1) ?? within(HIT_SLACK + 1);
}

/**
 * @param {Frame} frame @param {Operations} operations @param {Uint32Array} own @param {Cited[]} cited
 * @param {number} top @param {number} height
 */
function drawOperations(frame, operations, own, cited, top, height) {
  const track = new Track();
  for (const { bar, label } of cited) {
    track.take(bar);
    if (label?.line === 0) track.take(label);
  }

  own.forEach((at, place) => {
    const [whole, outcome] = [operations.interval(at), operations.outcome(at)];
    if (!frame.shows(whole) || cited.some((other) => other.at === at)) return;

    // Once the client has moved on, a pending operation continues as a line.
    const next = place + 1 < own.length ? operations.columns.began[own[place + 1]] : Infinity;
    if (next < whole.to) frame.fill(`${outcome}-edge`, { ...frame.extent(whole), top: top + height, height: 1 });
    const interval = { from: whole.from, to: Math.min(whole.to, next) };
    if (!frame.shows(interval)) return;
    frame.labelInside(() => operations.describe(at), outcome, frame.bar(outcome, interval, top, height), track);
  });
}

/** A line of buckets is painted into this image, which is then scaled up. That is faster than a rectangle for each. */
const bucketImage = document.createElement("canvas");

/**
 * Each bucket shows how busy the client was, and the outcome of highest rank.
 * @param {Frame} frame @param {Operations} operations @param {number} client @param {boolean} isExact
 * @param {number} top @param {number} height
 */
function drawBuckets(frame, operations, client, isExact, top, height) {
  const buckets = Math.floor((frame.right - frame.left) / BUCKET);
  const [busy, ranks] = [new Float64Array(buckets), new Uint8Array(buckets)];
  const length = BUCKET * frame.timePerPixel;
  operations.eachBusyPeriod(client, frame.from, frame.to, isExact, (from, to, rank, share) => {
    const [left, right] = [(from - frame.from) / length, (to - frame.from) / length];
    for (let at = Math.max(0, Math.floor(left)); at < buckets && at <= right; at += 1) {
      busy[at] += share * (Math.min(right, at + 1) - Math.max(left, at));
      ranks[at] = Math.max(ranks[at], rank);
    }
  });

  // The style sheet gives these colours as `#rrggbb`.
  const colours = RANKED.map((outcome) => (outcome === "" ? 0 : parseInt(frame.colour(`${outcome}-edge`).slice(1), 16)));
  const image = new ImageData(buckets, 1);
  const pixels = new DataView(image.data.buffer);
  ranks.forEach((rank, at) => {
    const opacity = RANKED[rank] === "unknown" ? 1 : clamp(busy[at], 0.4, 1);
    if (rank > 0) pixels.setUint32(4 * at, colours[rank] * 256 + Math.round(opacity * 255));
  });

  if (bucketImage.width !== buckets) [bucketImage.width, bucketImage.height] = [buckets, 1];
  bucketImage.getContext("2d")?.putImageData(image, 0, 0);
  frame.context.imageSmoothingEnabled = false;
  frame.context.drawImage(bucketImage, frame.left, top, buckets * BUCKET, height);
}
