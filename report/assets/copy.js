// @ts-check
// Gives each `.command` element a button that copies it. It needs no other script.
"use strict";
/* exported addCopyButton */

/**
 * Copies an element's text. The Clipboard API is missing outside secure contexts and may be refused
 * in a frame, so the fallback copies a selection. If that fails too, the text stays selected.
 * @param {Element} command @returns {Promise<boolean>} whether the text is on the clipboard
 */
async function copyText(command) {
  try {
    await navigator.clipboard.writeText((command.textContent ?? "").trim());
    return true;
  } catch {
    getSelection()?.selectAllChildren(command);
    return document.execCommand("copy");
  }
}

/** @param {Element} command which has a parent */
function addCopyButton(command) {
  const button = document.createElement("button");
  button.type = "button";
  button.className = "copy";
  button.textContent = "Copy";
  button.setAttribute("aria-live", "polite");
  button.addEventListener("click", async () => {
    button.textContent = (await copyText(command)) ? "Copied" : "Press Ctrl+C";
  });
  for (const name of ["blur", "pointerleave"]) button.addEventListener(name, () => (button.textContent = "Copy"));

  // The button is a sibling, so that its text is never selected or copied with the command.
  const pair = document.createElement(command.tagName === "PRE" ? "div" : "span");
  pair.className = "copyable";
  command.replaceWith(pair);
  pair.append(command, button);
}

document.querySelectorAll(".command").forEach(addCopyButton);
