// @ts-check
// Starts the page's scripts. It comes last, and the others only define what it uses.
"use strict";
/* global Operations, Timeline, addControls, element, linkLines, readCells, readOperations, stepperOf, textOf */

/** @param {HTMLElement} place @param {Data} data */
async function showTimeline(place, data) {
  // The operations are at the end of the page, which may still be loading.
  const isLoaded = new Promise((done) => (document.readyState === "loading" ? addEventListener("DOMContentLoaded", done) : done(null)));
  const columns = isLoaded.then(() => readOperations(data));
  const cells = data.cells > 0 ? await readCells(data) : await columns.then(() => null);

  const timeline = new Timeline(place, new Operations(data, cells));
  const { buttons, help } = addControls(timeline);
  const toolbar = element("div", "", { class: "toolbar" });
  toolbar.append(...place.querySelectorAll(".legend"), buttons);
  place.replaceChildren(toolbar, timeline.plot, help);

  const sizes = new ResizeObserver(() => timeline.scheduleDraw());
  for (const resized of [place, timeline.details]) sizes.observe(resized);
  matchMedia("(prefers-color-scheme: dark)").addEventListener("change", () => timeline.scheduleDraw());
  // Printing uses the light colours, and does not wait for the next frame.
  for (const name of ["beforeprint", "afterprint"]) addEventListener(name, () => timeline.draw());
  addEventListener("hashchange", () => {
    // A link to another part of the page leaves the finding as it is.
    const isFinding = document.getElementById(location.hash.slice(1))?.matches(".finding");
    if (isFinding || location.hash === "") timeline.openOnFinding();
  });
  timeline.openOnFinding();
  if (cells) timeline.draw();

  try {
    timeline.operations.take(await columns);
  } catch (error) {
    place.append(element("p", `Individual operations cannot be shown: ${error}`, { class: "warning" }));
    return;
  }
  if (timeline.isUntouched) timeline.openOnFinding();
  timeline.draw();
  timeline.canvas.dataset.complete = "true";
}

function start() {
  linkLines();
  const sequence = document.getElementById("sequence");
  sequence?.closest("details")?.addEventListener("toggle", () => stepperOf(sequence), { once: true });

  // On a narrow screen, the anomaly is at the hidden end of a counterexample.
  for (const anomaly of document.querySelectorAll(".scrolls .marked")) {
    const scrolls = /** @type {Element} */ (anomaly.closest(".scrolls"));
    const showAnomaly = () => (scrolls.scrollLeft += anomaly.getBoundingClientRect().right - scrolls.getBoundingClientRect().right + 16);
    new ResizeObserver(showAnomaly).observe(scrolls);
  }

  const place = document.getElementById("whole");
  const data = /** @type {Data | null} */ (JSON.parse(textOf("data")));
  if (!place || !data) return;
  const hasRunFinding = data.findings.some(({ found, steps }) => found !== null || steps.length > 0);
  if (data.count === 0 && data.activity.faults.length === 0 && !hasRunFinding) {
    place.replaceChildren(element("p", "There are no operations."));
    return;
  }
  showTimeline(place, data).catch((error) => place.replaceChildren(element("p", `This browser cannot show the operations: ${error}`)));
}

start();
