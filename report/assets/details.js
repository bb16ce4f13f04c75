// @ts-check
// What the timeline says about the selected bar, and where it leads from there.
"use strict";
/* exported selectionOfOperation, detailsOf */
/* global MICROS_PER_SECOND, actionButton, addCopyButton, durationText, element, recordAt, sectionsAt, textOf, timeText */

const OUTCOME_TEXTS = { ok: "took effect", failed: "did not take effect", unknown: "unknown" };
/** The neighbours on the same key that are listed on each side, and how far they are looked for. */
const [NEIGHBOURS, NEIGHBOUR_SEARCH_MAX] = [3, 100000];
/** The context that the `logs` command adds on each side, in microseconds. */
const LOGS_MARGIN = 50e3;
/** Times have the digits of those in the page's lists, in microseconds. */
const LIST_PRECISION = 100;

/** @param {Operations} operations @param {number} at @returns {Selected} */
function selectionOfOperation(operations, at) {
  const { columns, data } = operations;
  const [sentTo, answeredBy] = [columns.sentTo, columns.answeredBy].map((column) => data.nodeNames[column[at] - 1]);
  /** @type {[string, string][]} */
  const facts = [["client", operations.client(at)]];
  if (sentTo && answeredBy && sentTo !== answeredBy) facts.push(["node", `${answeredBy} (first sent to ${sentTo})`]);
  else if (sentTo || answeredBy) facts.push(["node", sentTo ?? answeredBy]);
  facts.push(["outcome", columns.ended[at] === Infinity ? "unknown (never completed)" : OUTCOME_TEXTS[operations.outcome(at)]]);
  return { ...operations.interval(at), lane: `client ${columns.row[at]}`, title: operations.describe(at), facts, operation: at };
}

/**
 * @param {Selected} selected @param {Operations} operations
 * @param {{reveal: (at: number) => void, close: () => void}} actions @returns {HTMLElement[]}
 */
function detailsOf(selected, operations, { reveal, close }) {
  const { data, columns } = operations;
  const { from, to, operation } = selected;
  const precision = data.unit < 1 && to - from < LIST_PRECISION ? data.unit : LIST_PRECISION;
  const time = (/** @type {number} */ micros) => timeText(data, micros, precision);

  const facts = [...selected.facts, ["from", time(from)]];
  const hasEnded = operation === undefined ? to > from : columns.ended[operation] !== Infinity;
  if (hasEnded) facts.push(data.hasTimes ? ["took", durationText(to - from)] : ["to", time(to)]);
  if (operation !== undefined) {
    const [line, further] = [columns.line[operation], columns.lines[operation]];
    facts.push(further === 0 ? ["line", `${line}`] : ["lines", `${line} and ${line + further}`]);
  }
  const summary = element("p");
  summary.append(element("strong", selected.title));
  for (const [name, value] of facts) {
    const fact = element("span");
    fact.append(element("small", name), " ", value);
    summary.append(" ", fact);
  }

  const links = element("p", "", { class: "links" });
  links.append(...sectionsAt(selected, operation === undefined ? undefined : columns.line[operation]).map(({ name, show }) => actionButton(name, show)));
  const record = operation === undefined ? null : recordAt(columns.line[operation]);
  if (record) links.append(actionButton("History line", record));
  if (textOf("logs-command")) addCopyButton(links.appendChild(logsCommand(textOf("logs-command"), selected)));

  const neighbours = operation === undefined ? [] : neighboursOf(operations, operation);
  const list = element("ol");
  for (const at of neighbours) {
    const text = `${time(columns.began[at])} ${operations.client(at)}: ${operations.describe(at)} (${operations.outcome(at)})`;
    list.appendChild(element("li")).append(actionButton(text, () => reveal(at)));
  }
  const folded = element("details");
  folded.append(element("summary", columns.key[operation ?? 0] === 0 ? "Before and after it" : "On the same key"), list);

  const closer = actionButton("×", close, { class: "close", "aria-label": "Close" });
  return [closer, summary, ...(links.hasChildNodes() ? [links] : []), ...(neighbours.length > 0 ? [folded] : [])];
}

/** @param {string} command @param {Interval} interval */
function logsCommand(command, { from, to }) {
  const seconds = (/** @type {number} */ micros) => `${(Math.max(0, micros) / MICROS_PER_SECOND).toFixed(3)}s`;
  const text = `${command} --from ${seconds(from - LOGS_MARGIN)} --to ${seconds(to + LOGS_MARGIN)}`;
  return element("code", text, { class: "command", tabindex: "0" });
}

/** The closest operations on the same key, in order of invocation. @param {Operations} operations @param {number} at */
function neighboursOf({ columns: { key } }, at) {
  return [-1, 1].flatMap((direction) => {
    const found = [];
    for (let distance = 1; distance < NEIGHBOUR_SEARCH_MAX && found.length < NEIGHBOURS; distance += 1) {
      if (key[at + direction * distance] === key[at]) found.push(at + direction * distance);
    }
    return found.sort((a, b) => a - b);
  });
}
