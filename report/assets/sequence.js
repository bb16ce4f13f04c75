// @ts-check
// Steps through the sequence diagram, filters it, and shows the nodes' states at each step.
"use strict";
/* exported stepperOf, showMessagesAt */
/* global textOf */

/** @type {((line: HTMLElement) => void) | undefined} */
let stepper;

/**
 * Moves to a line of the diagram. Stepping skips hidden lines, so the first call must wait until the section is open.
 * @param {HTMLElement} sequence
 */
const stepperOf = (sequence) => (stepper ??= showSteps(sequence));

/** @param {HTMLElement} sequence @param {HTMLElement} line */
function showMessagesAt(sequence, line) {
  stepperOf(sequence)(line);
  sequence.querySelector("ol")?.focus({ preventScroll: true });
  sequence.scrollIntoView({ block: "nearest" });
}

/** One node keeps all its lines, and several those between them. @param {HTMLElement} line @param {string[]} nodes columns */
function isOfNodes(line, nodes) {
  const ends = ["--a", "--b"].map((name) => line.style.getPropertyValue(name));
  const chosen = ends.filter((end) => nodes.includes(end)).length;
  return ends[0] === "" || chosen >= Math.min(nodes.length, 2);
}

/** @param {HTMLElement} sequence @returns {(line: HTMLElement) => void} */
function showSteps(sequence) {
  /** @type {[number, string][][]} */
  const states = JSON.parse(textOf("states"));
  const lines = /** @type {HTMLElement[]} */ ([...sequence.querySelectorAll("ol > li")]);
  const shown = /** @type {HTMLElement[]} */ ([...sequence.querySelectorAll(".state")]);
  const nodes = /** @type {HTMLInputElement[]} */ ([...sequence.querySelectorAll("[data-node]")]);
  const controls = /** @type {HTMLElement} */ (sequence.querySelector(".controls"));
  const list = /** @type {HTMLElement} */ (sequence.querySelector("ol"));
  for (const control of [controls, ...nodes]) control.hidden = false;

  let current = 0;
  /** @param {number} at @param {boolean} scrolls */
  const go = (at, scrolls) => {
    lines[current].removeAttribute("aria-current");
    current = at;
    const line = lines[current];
    line.setAttribute("aria-current", "step");
    const time = Number(line.dataset.t);
    shown.forEach((place, node) => (place.textContent = states[node].filter(([since]) => since <= time).pop()?.[1] ?? ""));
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
  const filter = () => {
    sequence.classList.toggle("hide-quiet", hide.checked);
    const chosen = nodes.filter((node) => node.checked).map((node) => node.dataset.node ?? "");
    for (const line of lines) line.hidden = !isOfNodes(line, chosen);
  };
  sequence.addEventListener("change", filter);
  filter();

  const found = document.getElementById(`at-${document.querySelector(".finding:not([hidden])")?.id}`);
  go(found ? lines.indexOf(found) : 0, true);

  return (line) => {
    if (line.hidden) for (const node of nodes) node.checked = false;
    // The messages of an operation are among the routine ones.
    if (!line.matches(".cause")) hide.checked = false;
    filter();
    go(lines.indexOf(line), true);
  };
}
