// @ts-check
// Opens the page's logs, messages and history lines at a given place. The URL's fragment stays, because it selects the finding.
"use strict";
/* exported sectionsAt, recordAt, linkLines */
/* global showMessagesAt */

/** Moves the reader to a line of a list, and marks it. @param {HTMLElement} line */
function showLine(line) {
  const [section, sequence] = [line.closest("details"), line.closest("#sequence")];
  if (section) section.open = true;
  if (sequence instanceof HTMLElement) return showMessagesAt(sequence, line);

  line.parentElement?.querySelector("[aria-current]")?.removeAttribute("aria-current");
  line.setAttribute("aria-current", "true");
  line.tabIndex = -1;
  line.focus({ preventScroll: true });
  line.scrollIntoView({ block: "center" });
}

/** The same, so that Back returns to the present place. @param {HTMLElement} line */
function visitLine(line) {
  history.pushState(null, "");
  showLine(line);
}

/** Shows a line of the history, if the page has it. @param {number} number @returns {(() => void) | null} */
function recordAt(number) {
  const line = document.getElementById(`line-${number}`);
  return line && (() => visitLine(line));
}

/**
 * The sections that have a part of an interval. Each states the spans that it covers, in nanoseconds.
 * @param {Interval} interval @param {number} [own] an operation's line of the history
 * @returns {{name: string, show: () => void}[]}
 */
function sectionsAt({ from, to }, own) {
  const [start, end] = [Math.floor(from * 1e3), Math.ceil(to * 1e3)];
  /** @param {string} selector @param {string} name */
  const link = (selector, name) => {
    const section = /** @type {HTMLElement | null} */ (document.querySelector(selector));
    const spans = section?.dataset.spans?.split(" ").map((span) => span.split("-").map(Number)) ?? [];
    const span = spans.find(([first, last]) => first <= end && start <= last);
    if (!section || !span) return [];

    const lines = /** @type {HTMLElement[]} */ ([...section.querySelectorAll("li[data-t]")]);
    const next = lines.find((other) => Number(other.dataset.t) >= Math.max(start, span[0]));
    const line = lines.find((other) => other.dataset.line === `${own}`) ?? next ?? lines.at(-1);
    return line ? [{ name, show: () => visitLine(line) }] : [];
  };
  return [...link("[data-finding]:not([hidden]) .merged", "Logs"), ...link("#sequence", "Messages")];
}

/** Makes the links to history lines and to messages open their section. */
function linkLines() {
  const lineOf = (/** @type {string | null | undefined} */ fragment) => (/^#(line|message)-/.test(fragment ?? "") ? document.getElementById(fragment?.slice(1) ?? "") : null);
  addEventListener("click", (event) => {
    const line = event.target instanceof Element ? lineOf(event.target.closest("a")?.getAttribute("href")) : null;
    if (!line) return;
    visitLine(line);
    event.preventDefault();
  });

  const showNamed = () => {
    const line = lineOf(location.hash);
    if (line) showLine(line);
  };
  addEventListener("hashchange", showNamed);
  showNamed();
}
