// @ts-check
// Opens the page's logs, messages and history lines at a given place. The URL's fragment stays, because it selects the finding.
"use strict";
/* exported sectionsAt, recordAt, linkRecords */
/* global showMessagesAt */

/** @param {Element} target */
function openSection(target) {
  const section = target.closest("details");
  if (section) section.open = true;
}

/** Marks a line of a list, and moves the reader there. @param {HTMLElement} line */
function showLine(line) {
  openSection(line);
  line.parentElement?.querySelector("[aria-current]")?.removeAttribute("aria-current");
  line.setAttribute("aria-current", "true");
  line.tabIndex = -1;
  line.focus({ preventScroll: true });
  line.scrollIntoView({ block: "center" });
}

/** Shows a line of the history, if the page has it. @param {number} number @returns {(() => void) | null} */
function recordAt(number) {
  const line = document.getElementById(`line-${number}`);
  return line && (() => showLine(line));
}

/**
 * The sections that have a part of an interval. Each states the times that it covers, in nanoseconds.
 * @param {Interval} interval @returns {{name: string, show: () => void}[]}
 */
function sectionsAt({ from, to }) {
  const [start, end] = [Math.floor(from * 1e3), Math.ceil(to * 1e3)];
  /** @param {string} id @param {string} name @param {(section: HTMLElement, line: HTMLElement) => void} show */
  const link = (id, name, show) => {
    const section = document.getElementById(id);
    if (!section || end < Number(section.dataset.from) || start > Number(section.dataset.to)) return [];
    const lines = /** @type {HTMLElement[]} */ ([...section.querySelectorAll("li[data-t]")]);
    const line = lines.find((other) => Number(other.dataset.t) >= Math.max(start, Number(section.dataset.from))) ?? lines.at(-1);
    return line ? [{ name, show: () => show(section, line) }] : [];
  };

  const logs = link("merged", "Logs", (_, line) => showLine(line));
  const messages = link("sequence", "Messages", (section, line) => {
    openSection(section);
    showMessagesAt(section, line);
  });
  return [...logs, ...messages];
}

/** Makes the links to history lines open their section. */
function linkRecords() {
  const show = (/** @type {string | null | undefined} */ fragment) => {
    const action = fragment?.startsWith("#line-") ? recordAt(Number(fragment.slice("#line-".length))) : null;
    action?.();
    return Boolean(action);
  };
  addEventListener("click", (event) => {
    if (event.target instanceof Element && show(event.target.closest("a")?.getAttribute("href"))) event.preventDefault();
  });
  addEventListener("hashchange", () => show(location.hash));
  show(location.hash);
}
