// @ts-check
// Steps through the sequence diagram, and shows the nodes' states at each step.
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

/** @param {HTMLElement} sequence @returns {(line: HTMLElement) => void} */
function showSteps(sequence) {
  /** @type {[number, number, string][]} */
  const states = JSON.parse(textOf("states"));
  const lines = /** @type {HTMLElement[]} */ ([...sequence.querySelectorAll("ol > li")]);
  const shown = /** @type {HTMLElement[]} */ ([...sequence.querySelectorAll(".state")]);
  const controls = /** @type {HTMLElement} */ (sequence.querySelector(".controls"));
  const list = /** @type {HTMLElement} */ (sequence.querySelector("ol"));
  controls.hidden = false;

  let current = lines.length - 1;
  /** @param {number} at @param {boolean} scrolls */
  const go = (at, scrolls) => {
    lines[current].removeAttribute("aria-current");
    current = at;
    const line = lines[current];
    line.setAttribute("aria-current", "step");
    const time = Number(line.dataset.t);
    /** @type {string[]} */
    const now = shown.map(() => "");
    for (const [since, node, state] of states) {
      if (since > time) break;
      now[node] = state;
    }
    shown.forEach((place, node) => (place.textContent = now[node]));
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
  const apply = () => sequence.classList.toggle("hide-quiet", hide.checked);
  hide.addEventListener("change", apply);
  apply();

  while (current > 0 && lines[current].offsetParent === null) current -= 1;
  go(current, true);

  return (line) => {
    // The messages of an operation are among the routine ones.
    hide.checked = false;
    apply();
    go(lines.indexOf(line), true);
  };
}
