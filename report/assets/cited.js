// @ts-check
// The operations that the finding cites. They are visible at any zoom, and each has a label.
"use strict";
/* exported CITED_LANE, CITED_WIDTH_MIN, labelledOf, layOutCited, drawCited */
/* global LABEL_HEIGHT, Track, clamp */

/**
 * @typedef {{text: string, kind: string, line: number} & Extent} CitedLabel `line` is 0 beside the bar, and greater below it
 * @typedef {{at: number, bar: Extent, label?: CitedLabel}} Cited
 */

/** The height of a line of cited operations or of their labels, and the least width of their bars. */
const [CITED_LANE, CITED_WIDTH_MIN] = [20, 5];
/** A label is further from everything else than from its own bar, so that it is clear which bar it names. */
const [OWN_GAP, OTHER_GAP] = [2, 8];
/** The widest label, and the further width that the frame of the marked operation's label needs. */
const [CITED_LABEL_MAX, MARKED_PADDING] = [420, 6];
/** As many as the diagram of the counterexample has. */
const LABELLED_MAX = 40;

/** The cited operations that get a label: the marked one, and the last ones. @param {Finding} finding */
function labelledOf({ cited, marked }) {
  return new Set([...(marked === null ? [] : [marked]), ...cited.slice(-LABELLED_MAX)]);
}

/**
 * Places the labels of a client's cited operations: inside the bar, or else beside it, or else on a line below it.
 * @param {Frame} frame @param {Operations} operations @param {number[]} own the client's cited operations
 * @param {Set<number>} labelled @param {number | null} marked @returns {Cited[]}
 */
function layOutCited(frame, operations, own, labelled, marked) {
  const inView = own.filter((at) => frame.shows(operations.interval(at)));
  /** @type {Cited[]} */
  const all = inView.map((at) => ({ at, bar: frame.extent(operations.interval(at), CITED_WIDTH_MIN) }));
  const lines = [new Track()];
  for (const { bar } of all) lines[0].take(bar);

  const markedFirst = all.filter(({ at }) => labelled.has(at)).sort((a, b) => Number(b.at === marked) - Number(a.at === marked));
  for (const cited of markedFirst) {
    const { at, bar } = cited;
    const outcome = operations.outcome(at);
    const text = outcome === "ok" ? operations.describe(at) : `${operations.describe(at)} (${outcome})`;
    const kind = at === marked ? "cited marked" : "cited";
    const width = Math.min(frame.labels.width(text, true) + (at === marked ? MARKED_PADDING : 0), CITED_LABEL_MAX, frame.right - frame.left);
    const from = (/** @type {number} */ left) => ({ left, right: left + width });

    const inside = from(bar.left + OWN_GAP);
    const sides = [from(bar.right + OWN_GAP), from(bar.left - OWN_GAP - width)];
    const beside = sides.find((side) => side.left >= frame.left && side.right <= frame.right && lines[0].isFree(side, OTHER_GAP, bar));
    if (inside.right < bar.right && lines[0].isFree(inside, 0, bar)) {
      cited.label = { ...inside, text, kind: `${kind} inside`, line: 0 };
    } else if (beside) {
      cited.label = { ...beside, text, kind, line: 0 };
    } else {
      const below = from(clamp(bar.left, frame.left, frame.right - width));
      let line = 1;
      while (!(lines[line] ??= new Track()).isFree(below, OTHER_GAP)) line += 1;
      cited.label = { ...below, text, kind, line };
    }
    lines[cited.label.line].take(cited.label);
  }
  return all;
}

/** @param {Frame} frame @param {Cited[]} all @param {number} top @param {number} room the height of the first line */
function drawCited(frame, all, top, room) {
  const height = Math.max(1, room - 2);
  for (const { bar, label } of all) {
    // The margin separates a bar from its neighbour, and from the finding's line.
    frame.fill("ground", { left: bar.left - 1, right: bar.right + 1, top, height: room });
    frame.fill("marked", { ...bar, top: top + 1, height });
    if (!label) continue;

    const labelTop = top + label.line * CITED_LANE + (CITED_LANE - LABEL_HEIGHT) / 2;
    if (label.line > 0) frame.fill("marked", { left: bar.left + 1, right: bar.left + 2, top: top + height, height: labelTop - top - height });
    frame.labels.add(label.text, label.kind, { left: label.left, right: label.right, top: labelTop, height: LABEL_HEIGHT });
  }
}
