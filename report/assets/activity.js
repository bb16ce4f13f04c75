// @ts-check
// The lanes of faults and nodes, with the numbers of the finding's steps.
"use strict";
/* exported packFaults, activityLanes */
/* global HIT_SLACK, LANE, LABEL_HEIGHT, Track, clamp */

/**
 * @typedef {Interval & {kind: string, text: string, isStep?: boolean, select: () => Omit<Selected, keyof Interval | "lane">}} Bar
 * @typedef {{number: number, time: number}} Badge
 */

const FAULT_ROWS_MAX = 8;
/** The diameter of a step's number, and the distance between two. */
const [BADGE, BADGE_PITCH] = [16, 17];

/** Gives concurrent faults separate rows. @param {Fault[]} faults @returns {Fault[][]} */
function packFaults(faults) {
  /** @type {{end: number, faults: Fault[]}[]} */
  const rows = [];
  for (const fault of faults) {
    let row = rows.find(({ end }) => end <= fault.from);
    if (!row && rows.length < FAULT_ROWS_MAX) rows.push((row = { end: 0, faults: [] }));
    row ??= rows.reduce((soonest, other) => (other.end < soonest.end ? other : soonest));
    row.faults.push(fault);
    row.end = Math.max(row.end, fault.to);
  }
  return rows.map((row) => row.faults);
}

/**
 * A step is numbered in the lane of its fault, or else of its first node, or else in a lane for the rest.
 * @param {Frame} frame @param {Fault[][]} faultRows @param {RaftNode[]} nodes @param {Step[]} steps @returns {Lane[][]} groups
 */
function activityLanes(frame, faultRows, nodes, steps) {
  const laneOf = (/** @type {Step} */ step) => {
    const row = step.fault === null ? -1 : faultRows.findIndex((faults) => faults.some(({ id }) => id === step.fault));
    const node = step.nodes.find((name) => nodes.some((other) => other.name === name));
    return row >= 0 ? `faults ${row}` : node === undefined ? "events" : `node ${node}`;
  };
  const badges = steps.map((step, at) => ({ number: at + 1, time: step.time / 1e3, lane: laneOf(step) }));
  /** @param {string} id @param {string} name @param {Bar[]} bars */
  const lane = (id, name, bars) => barLane(frame, id, name, bars, badges.filter((badge) => badge.lane === id));

  const faultLanes = faultRows.map((faults, row) => {
    const bars = faults.filter((fault) => frame.shows(fault)).map((fault) => faultBar(fault, steps));
    return lane(`faults ${row}`, row === 0 ? "faults" : "", bars);
  });
  const nodeLanes = nodes.map((node) => lane(`node ${node.name}`, node.name, nodeBars(node).filter((bar) => frame.shows(bar))));
  if (badges.some((badge) => badge.lane === "events")) nodeLanes.push(lane("events", "events", []));
  return [faultLanes, nodeLanes];
}

/** @param {Fault} fault @param {Step[]} steps @returns {Bar} */
function faultBar({ id, from, to, name, description, targets, effective }, steps) {
  const select = () => {
    /** @type {[string, string][]} */
    const facts = [["fault", name]];
    if (targets.length > 0) facts.push(["nodes", targets.join(", ")]);
    if (!effective) facts.push(["effect", "none observed"]);
    return { title: description, facts };
  };
  return { from, to, kind: effective ? "fault" : "ineffective", text: description, isStep: steps.some((step) => step.fault === id), select };
}

/** @param {RaftNode} node @returns {Bar[]} */
function nodeBars({ name, leads, outages }) {
  /** @param {string} kind @param {string} verb @returns {(span: Span) => Bar} */
  const bar = (kind, verb) => ({ from, to, what }) => ({ from, to, kind, text: what, select: () => ({ title: `${name} ${verb} ${what}`, facts: [] }) });
  return [...leads.map(bar("leader", "leads")), ...outages.map(bar("down", "is"))];
}

/**
 * Later bars are drawn over earlier ones.
 * @param {Frame} frame @param {string} id @param {string} name @param {Bar[]} bars in view @param {Badge[]} badges @returns {Lane}
 */
function barLane(frame, id, name, bars, badges) {
  const placed = placeBadges(frame, badges);
  const draw = (/** @type {number} */ top) => {
    const track = new Track();
    for (const { number, left, right } of placed) {
      track.take({ left, right });
      frame.labels.add(String(number), "step", { left, right, top: top + 1, height: BADGE });
    }

    const drawn = bars.map((bar) => ({ bar, box: frame.bar(bar.kind, bar, top + 1, LANE - 2) }));
    const unlabelled = [];
    for (const { bar, box } of drawn.reverse()) {
      if (!frame.labelInside(() => bar.text, bar.kind, box, track) && bar.isStep) unlabelled.push({ bar, box });
      track.take(box);
    }

    // A fault of the story is named even if it was brief, as far as the next bar allows.
    for (const { bar, box } of unlabelled) {
      const room = { left: box.right, right: frame.right };
      const place = track.find(room, Math.min(frame.labels.width(bar.text), room.right - room.left));
      if (place.left - box.right > 2 * BADGE_PITCH || place.right - place.left < 3 * BADGE_PITCH) continue;
      track.take(place);
      frame.labels.add(bar.text, "beside", { ...place, top: top + 2, height: LABEL_HEIGHT });
    }
  };

  const hit = (/** @type {number} */ x) => {
    const badge = placed.find(({ left, right }) => left <= x && x <= right);
    if (badge) {
      const sentence = document.querySelectorAll(".finding:not([hidden]) .outline li")[badge.number - 1]?.textContent;
      return { lane: id, from: badge.time, to: badge.time, title: sentence ?? "", facts: [] };
    }

    const within = (/** @type {number} */ slack) => bars.filter((bar) => frame.x(bar.from) - slack <= x && x <= frame.x(bar.to) + slack).pop();
    const bar = within(0) ?? within(HIT_SLACK);
    return bar ? { lane: id, from: bar.from, to: bar.to, ...bar.select() } : null;
  };
  return { id, name, height: LANE, draw, hit };
}

/**
 * Numbers that would overlap are moved apart, in their order.
 * @param {Frame} frame @param {Badge[]} badges @returns {(Badge & Extent)[]}
 */
function placeBadges(frame, badges) {
  const shown = badges.filter(({ time }) => frame.shows({ from: time, to: time })).sort((a, b) => a.time - b.time);
  const lefts = shown.map(({ time }) => clamp(Math.round(frame.x(time) - BADGE / 2), frame.left, frame.width - BADGE_PITCH));
  for (let at = 1; at < lefts.length; at += 1) lefts[at] = Math.max(lefts[at], lefts[at - 1] + BADGE_PITCH);
  for (let at = lefts.length - 1; at >= 0; at -= 1) lefts[at] = Math.min(lefts[at], (lefts[at + 1] ?? frame.width) - BADGE_PITCH);
  return shown.map((badge, at) => ({ ...badge, left: lefts[at], right: lefts[at] + BADGE }));
}
