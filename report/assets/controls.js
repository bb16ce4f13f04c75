// @ts-check
// The timeline's buttons, keys and gestures.
"use strict";
/* exported addControls */
/* global actionButton, element */

/** A pointer that moves less than this many pixels clicks. */
const DRAG_MIN = 4;
/** Fingers that are closer than this many pixels give no stable zoom. */
const PINCH_MIN = 10;
const [WHEEL_ZOOM, KEY_PAN, BUTTON_PAN] = [1.25, 0.1, 0.5];

/** @param {Timeline} timeline @returns {{buttons: HTMLElement, help: HTMLElement}} */
function addControls(timeline) {
  const hasFinding = timeline.data.findings.length > 0;
  const buttons = element("div", "", { class: "controls" });
  if (timeline.data.clients.some((label) => label.startsWith("process"))) buttons.append(processField(timeline));
  if (hasFinding) buttons.append(actionButton("Finding", () => timeline.selectFinding()));
  buttons.append(
    actionButton("All", () => timeline.showAll()),
    actionButton("−", () => timeline.zoom(2), { "aria-label": "Zoom out" }),
    actionButton("+", () => timeline.zoom(0.5), { "aria-label": "Zoom in" }),
    actionButton("←", () => timeline.pan(-BUTTON_PAN), { "aria-label": "Earlier" }),
    actionButton("→", () => timeline.pan(BUTTON_PAN), { "aria-label": "Later" }),
  );

  /** @type {{purpose: string, keys: [label: string, key: string, act: () => void][]}[]} */
  const bindings = [
    { purpose: "pan", keys: [["←", "ArrowLeft", () => timeline.pan(-KEY_PAN)], ["→", "ArrowRight", () => timeline.pan(KEY_PAN)]] },
    { purpose: "zoom", keys: [["+", "+", () => timeline.zoom(0.5)], ["−", "-", () => timeline.zoom(2)]] },
    { purpose: "previous and next operation", keys: [[",", ",", () => timeline.selectNext(-1)], [".", ".", () => timeline.selectNext(1)]] },
    { purpose: "deselect", keys: [["Esc", "Escape", () => timeline.select(null)]] },
    { purpose: "all", keys: [["0", "0", () => timeline.showAll()]] },
  ];
  if (hasFinding) bindings.push({ purpose: "finding", keys: [["f", "f", () => timeline.selectFinding()]] });

  const help = element("p", "Click a bar for details, drag to pan, and pinch or Ctrl+scroll to zoom.", { class: "hint keys", id: "timeline-keys" });
  for (const { purpose, keys } of bindings) {
    const entry = element("span");
    entry.append(...keys.map(([label]) => element("kbd", label)), ` ${purpose}`);
    help.append(" ", entry);
  }
  timeline.canvas.setAttribute("aria-describedby", help.id);
  timeline.place.addEventListener("keydown", (event) => {
    // On many keyboards, `+` is `=` with Shift.
    const pressed = event.key === "=" ? "+" : event.key;
    const act = bindings.flatMap(({ keys }) => keys).find(([, key]) => key === pressed)?.[2];
    if (!act || event.ctrlKey || event.metaKey || event.altKey || event.target instanceof HTMLInputElement) return;
    act();
    event.preventDefault();
  });

  addPointer(timeline);
  addWheel(timeline);
  return { buttons, help };
}

/** Finds a process by its number, because a row names only its first one. @param {Timeline} timeline */
function processField(timeline) {
  const field = /** @type {HTMLInputElement} */ (element("input", "", { type: "number", placeholder: "process", "aria-label": "Find a process" }));
  field.addEventListener("input", () => field.setCustomValidity(""));
  field.addEventListener("keydown", ({ key }) => {
    if (key !== "Enter") return;
    field.setCustomValidity(timeline.selectProcess(field.valueAsNumber) ? "" : "There is no such process.");
    field.reportValidity();
  });
  return field;
}

/** @param {Timeline} timeline */
function addPointer(timeline) {
  const { canvas } = timeline;
  /** The last position of each pointer that is down. @type {Map<number, number>} */
  const pointers = new Map();
  let moved = 0;

  canvas.addEventListener("pointerdown", (event) => {
    moved = pointers.size === 0 ? 0 : Infinity;
    pointers.set(event.pointerId, event.offsetX);
    canvas.setPointerCapture(event.pointerId);
  });
  canvas.addEventListener("pointermove", ({ pointerId, offsetX, offsetY }) => {
    const before = pointers.get(pointerId);
    if (before === undefined) {
      canvas.style.cursor = timeline.hit(offsetX, offsetY) ? "pointer" : "";
      return;
    }

    pointers.set(pointerId, offsetX);
    moved += Math.abs(offsetX - before);
    const other = [...pointers].find(([id]) => id !== pointerId)?.[1];
    if (other === undefined) {
      timeline.panByPixels(before - offsetX);
      return;
    }
    const [old, now] = [Math.abs(before - other), Math.abs(offsetX - other)];
    if (old > PINCH_MIN && now > PINCH_MIN) timeline.zoom(old / now, (offsetX + other) / 2);
  });
  canvas.addEventListener("pointerup", ({ pointerId, offsetX, offsetY }) => {
    if (pointers.delete(pointerId) && moved < DRAG_MIN) timeline.select(timeline.hit(offsetX, offsetY));
  });
  canvas.addEventListener("pointercancel", ({ pointerId }) => pointers.delete(pointerId));
}

/** A plain vertical wheel still scrolls the page. @param {Timeline} timeline */
function addWheel(timeline) {
  const turn = (/** @type {WheelEvent} */ event) => {
    if (event.ctrlKey || event.metaKey) timeline.zoom(event.deltaY > 0 ? WHEEL_ZOOM : 1 / WHEEL_ZOOM, event.offsetX);
    else if (Math.abs(event.deltaX) > Math.abs(event.deltaY)) timeline.panByPixels(event.deltaX);
    else return;
    event.preventDefault();
  };
  timeline.canvas.addEventListener("wheel", turn, { passive: false });
}
