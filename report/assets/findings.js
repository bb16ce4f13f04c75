// @ts-check
// Shows the finding that the URL's fragment names. Any other fragment leaves the choice as it is.
"use strict";

/** Hides the parts of the page that belong to other findings. */
function showFinding() {
  const parts = /** @type {HTMLElement[]} */ ([...document.querySelectorAll("[data-finding]")]);
  const anchor = location.hash.slice(1) || parts[0]?.dataset.finding;
  if (!parts.some((part) => part.dataset.finding === anchor)) return;

  for (const part of parts) part.hidden = part.dataset.finding !== anchor;
  if (location.hash !== "") scrollTo(0, 0);
}

addEventListener("hashchange", showFinding);
showFinding();
