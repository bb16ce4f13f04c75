// @ts-check
// Reloads the page of a run or a soak in progress, and carries the reader's place over to the next page:
// open sections, scroll positions and the focus.
"use strict";

addEventListener("DOMContentLoaded", () => {
  /** @typedef {{open: Record<string, boolean>, scrolled: Record<string, [number, number]>, focus: string | undefined, top: number}} Place */
  const storageKey = `place ${location.pathname}`;
  const FOCUSABLE = "a, button, summary, input, [tabindex]";

  /**
   * The matching elements by names that outlast a reload. Sections appear as the run proceeds, so
   * a position counts only within the sections of one title. Titles may contain growing counts.
   * @param {string} selector @returns {[string, HTMLElement][]}
   */
  const named = (selector) => {
    /** @type {Map<string, number>} */
    const counts = new Map();
    return [...document.querySelectorAll(selector)].map((element) => {
      const title = element.closest("details")?.querySelector("summary")?.textContent ?? "";
      const kind = `${element.tagName} ${title.replace(/\b\d[\d,.]*/g, "")}`;
      counts.set(kind, (counts.get(kind) ?? 0) + 1);
      return [`${kind} ${counts.get(kind)}`, /** @type {HTMLElement} */ (element)];
    });
  };

  const save = () => {
    const scrolled = named("main *").filter(([, it]) => it.scrollLeft !== 0 || it.scrollTop !== 0);
    /** @type {Place} */
    const place = {
      open: Object.fromEntries(named("details").map(([name, it]) => [name, it.hasAttribute("open")])),
      scrolled: Object.fromEntries(scrolled.map(([name, it]) => [name, [it.scrollLeft, it.scrollTop]])),
      focus: named(FOCUSABLE).find(([, it]) => it === document.activeElement)?.[0],
      top: scrollY,
    };
    sessionStorage.setItem(storageKey, JSON.stringify(place));
  };

  /** @param {Place} place */
  const restore = ({ open, scrolled, focus, top }) => {
    for (const [name, it] of named("details")) if (name in open) it.toggleAttribute("open", open[name]);
    for (const [name, it] of named("main *")) if (name in scrolled) it.scrollTo(...scrolled[name]);
    named(FOCUSABLE).find(([name]) => name === focus)?.[1].focus({ preventScroll: true });

    // The timeline gets its height later, so the position is held until the reader takes over.
    const hold = new ResizeObserver(() => scrollTo(0, top));
    hold.observe(document.body);
    scrollTo(0, top);
    for (const name of ["wheel", "pointerdown", "keydown"]) addEventListener(name, () => hold.disconnect(), { capture: true });
  };

  const stored = sessionStorage.getItem(storageKey);
  sessionStorage.removeItem(storageKey);
  if (stored !== null) restore(JSON.parse(stored));
  history.scrollRestoration = "auto";

  const refresh = document.getElementById("refresh");
  if (!(refresh instanceof HTMLInputElement)) return;

  // A reload would reset the timeline's zoom and selection, so using the timeline ends the refresh.
  for (const name of ["click", "keydown"]) {
    addEventListener(name, (event) => {
      const isPassing = event instanceof KeyboardEvent && ["Tab", "Shift"].includes(event.key);
      if (!isPassing && event.target instanceof Element && event.target.closest("#whole")) refresh.checked = false;
    });
  }

  // A reload would also clear the search form.
  document.querySelector("form")?.addEventListener("focusin", () => (refresh.checked = false));

  const timer = setInterval(() => {
    if (!refresh.checked || getSelection()?.type === "Range") return;
    clearInterval(timer);
    // The reader may go on scrolling while the next page is rendered.
    addEventListener("pagehide", save);
    history.scrollRestoration = "manual";
    location.reload();
  }, Number(refresh.dataset.seconds) * 1000);
});
