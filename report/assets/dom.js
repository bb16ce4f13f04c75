// @ts-check
// Builds elements. Text is inserted only as text, never as markup.
"use strict";
/* exported textOf, element, actionButton */

/** @param {string} id @returns {string} */
const textOf = (id) => document.getElementById(id)?.textContent ?? "";

/** @param {string} tag @param {string} [text] @param {Record<string, string>} [attributes] @returns {HTMLElement} */
function element(tag, text = "", attributes = {}) {
  const made = document.createElement(tag);
  made.textContent = text;
  for (const [name, value] of Object.entries(attributes)) made.setAttribute(name, value);
  return made;
}

/** @param {string} text @param {() => void} act @param {Record<string, string>} [attributes] */
function actionButton(text, act, attributes = {}) {
  const button = element("button", text, { type: "button", ...attributes });
  button.addEventListener("click", act);
  return button;
}
