// @ts-check
// Measures a rendered page. Each check returns its complaints.
"use strict";

var audit = (() => {
  /** WCAG 2's minimum for normal text. */
  const CONTRAST_MIN = 4.5;
  /** Boxes that share less than this many pixels only touch. */
  const TOUCH = 0.5;
  /** Below this width, the story may take the whole first screen. */
  const DESKTOP_WIDTH = 1000;
  /** The most cited operations that the timeline labels. */
  const LABELLED_MAX = 40;

  /** @param {string} selector @param {ParentNode} [root] */
  const visible = (selector, root = document) => [...root.querySelectorAll(selector)].filter((node) => node.checkVisibility());
  const quote = (/** @type {Node} */ node) => JSON.stringify(node.textContent?.trim().slice(0, 50));
  const boxOf = (/** @type {Element} */ node) => node.getBoundingClientRect();
  /** @param {DOMRect} a @param {DOMRect} b */
  const intersect = (a, b) => Math.min(a.right, b.right) - Math.max(a.left, b.left) > TOUCH && Math.min(a.bottom, b.bottom) - Math.max(a.top, b.top) > TOUCH;
  /** @param {DOMRect} outer @param {DOMRect} inner */
  const contains = (outer, inner) =>
    Math.min(inner.left - outer.left, outer.right - inner.right, inner.top - outer.top, outer.bottom - inner.bottom) > -TOUCH;

  function overlaps() {
    const labels = visible(".labels > *, .plot .details, svg text").map((node) => ({ node, box: boxOf(node) }));
    return labels.flatMap((one, at) =>
      labels.slice(at + 1).filter((other) => intersect(one.box, other.box)).map((other) => `${quote(one.node)} overlaps ${quote(other.node)}`),
    );
  }

  function clipped() {
    const inTimeline = visible(".labels > *").filter((label) => {
      const isCut = label.scrollWidth > label.clientWidth;
      const mayBeCut = getComputedStyle(label).textOverflow === "ellipsis" && !label.matches(".tick, .level, .flag, .step");
      return (isCut && !mayBeCut) || !contains(boxOf(/** @type {Element} */ (label.parentElement)), boxOf(label));
    });
    const inBars = visible(".bars rect + text").filter((label) => !contains(boxOf(/** @type {Element} */ (label.previousElementSibling)), boxOf(label)));
    const isTooWide = document.documentElement.scrollWidth > document.documentElement.clientWidth;
    return [...[...inTimeline, ...inBars].map((label) => `${quote(label)} is clipped`), ...(isTooWide ? ["the page is wider than the screen"] : [])];
  }

  function ticks() {
    const times = visible(".labels .tick").map((tick) => parseFloat(tick.textContent?.replace("event ", "") ?? ""));
    if (times.length < 2) return ["the time axis has fewer than two ticks"];
    const isRound = (/** @type {number} */ value) => /^[125]\.0+e/.test(value.toExponential(3));
    const step = times[1] - times[0];
    const uneven = times.filter((time) => !isRound(step) || Math.abs(time / step - Math.round(time / step)) > 0.01);
    const levels = visible(".labels .level").filter((level) => level.textContent?.endsWith("s") && !isRound(parseFloat(level.textContent)));
    return [...uneven, ...levels.map(quote)].map((tick) => `the tick ${tick} is not round`);
  }

  /** @returns {{anchor: string, found: number | null, steps: unknown[], cited: number[]}[]} */
  const findings = () => JSON.parse(document.getElementById("data")?.textContent ?? "").findings;

  /** The finding of the URL's fragment must have its flag, all its steps and all its operations in the timeline. */
  function outOfView() {
    const finding = findings().find(({ anchor }) => `#${anchor}` === location.hash) ?? findings()[0];
    if (!finding) return [];
    const complaints = [];

    const [flag] = visible(".labels .flag:not(.away)");
    const flagged = parseFloat(flag?.textContent?.replace("finding at ", "") ?? "") * 1e6;
    if (!flag) complaints.push("the finding's flag is out of view");
    else if (finding.found !== null && Math.abs(flagged - finding.found) > 1e3) complaints.push(`${quote(flag)} is another finding's flag`);
    else if (innerWidth >= DESKTOP_WIDTH && boxOf(flag).bottom + scrollY > innerHeight) complaints.push("the finding's flag is below the first screen");

    const [steps, cited] = [visible(".labels .step").length, visible(".labels .cited").length];
    if (steps < finding.steps.length) complaints.push(`${steps} of ${finding.steps.length} steps are in view`);
    if (cited < Math.min(LABELLED_MAX, finding.cited.length)) complaints.push(`${cited} of ${finding.cited.length} cited operations have a label`);
    return complaints;
  }

  const pixel = /** @type {CanvasRenderingContext2D} */ (document.createElement("canvas").getContext("2d", { willReadFrequently: true }));
  /** @type {Map<string, number>} */
  const luminances = new Map();
  /** The relative luminance of colours that are painted over each other. @param {[colour: string, opacity: number][]} layers */
  function luminance(layers) {
    const key = layers.join();
    if (!luminances.has(key)) {
      for (const [colour, opacity] of [/** @type {const} */ (["white", 1]), ...layers]) {
        [pixel.fillStyle, pixel.globalAlpha] = [colour, opacity];
        pixel.fillRect(0, 0, 1, 1);
      }
      const linear = (/** @type {number} */ value) => (value <= 0.04045 ? value / 12.92 : ((value + 0.055) / 1.055) ** 2.4);
      const [red, green, blue] = [...pixel.getImageData(0, 0, 1, 1).data].map((channel) => linear(channel / 255));
      luminances.set(key, 0.2126 * red + 0.7152 * green + 0.0722 * blue);
    }
    return Number(luminances.get(key));
  }

  /** @param {Element} node @param {CSSStyleDeclaration} style its own, or that of its pseudo-element */
  function contrastOf(node, style) {
    const styles = [style];
    for (let outer = /** @type {Element | null} */ (node); outer; outer = outer.parentElement) styles.unshift(getComputedStyle(outer));
    /** @type {[string, number][]} */
    const ground = styles.map(({ backgroundColor }) => [backgroundColor, 1]);
    const opacity = styles.slice(0, -1).reduce((product, outer) => product * Number(outer.opacity), 1);
    const [behind, text] = [luminance(ground), luminance([...ground, [node instanceof SVGElement ? style.fill : style.color, opacity]])];
    return (Math.max(behind, text) + 0.05) / (Math.min(behind, text) + 0.05);
  }

  function faint() {
    const hasText = (/** @type {Element} */ node) => [...node.childNodes].some((child) => child instanceof Text && child.data.trim() !== "");
    // Elements with the same tags and classes up to the root have the same colours, so one of each kind is measured.
    /** @type {(node: Element | null) => string} */
    const kindOf = (node) => (node ? `${kindOf(node.parentElement)} ${node.tagName}${["class", "style", "data-kind", "aria-current"].map((name) => node.getAttribute(name))}` : "");
    const withText = [...document.querySelectorAll("body *:not(title, noscript, script)")].filter((node) => (hasText(node) || node.matches(".outline > li")) && node.checkVisibility());
    const complaints = [...new Map(withText.map((node) => [kindOf(node), node])).values()].flatMap((node) => {
      const before = node.matches(".outline > li") ? [getComputedStyle(node, "::before")] : [];
      const contrasts = [getComputedStyle(node), ...before].map((style) => contrastOf(node, style));
      return contrasts.filter((contrast) => contrast < CONTRAST_MIN).map((contrast) => `${quote(node)} has a contrast of ${contrast.toFixed(2)}`);
    });
    // The canvas is invisible to this measurement, so text above it must bring its own background.
    const bare = visible(".labels > *").filter((label) => !getComputedStyle(label).backgroundColor.startsWith("rgb("));
    return [...complaints, ...bare.map((label) => `${quote(label)} has no opaque background`)];
  }

  /** The elements that have had the focus, and whether one has had it twice. @type {Set<EventTarget | null>} */
  const focused = new Set();
  let hasCycled = false;
  addEventListener("focusin", ({ target }) => {
    hasCycled ||= focused.has(target);
    focused.add(target);
  });

  return {
    overlaps, clipped, ticks, outOfView, faint,
    anchors: () => findings().map(({ anchor }) => anchor),
    all: () => [overlaps, clipped, ticks, outOfView, faint].flatMap((check) => check()),
    nextFrame: () => new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done))),
    openSections: () => document.querySelectorAll("details").forEach((section) => (section.open = true)),
    startTabbing: () => {
      focused.clear();
      hasCycled = false;
    },
    hasCycled: () => hasCycled,
    unreached: () =>
      visible(".command").flatMap((command) => {
        const button = command.nextElementSibling;
        if (!focused.has(command)) return [`${quote(command)} cannot be reached by keyboard`];
        return button?.matches("button.copy") && focused.has(button) ? [] : [`${quote(command)} cannot be copied by keyboard`];
      }),
  };
})();
