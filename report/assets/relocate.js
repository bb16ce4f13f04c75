// @ts-check
// A page that was written into its run's directory, or beside its scenario, knows where that is now. Its commands get that path.
"use strict";

/** @param {string} stated the path in the commands @returns {string | null} */
function presentPath(stated) {
  const [page, { inRun, besideScenario }] = [decodeURIComponent(location.pathname), document.body.dataset];
  // A copy of the page may be anywhere, and the link `latest` will lead to another run.
  const [, parent, name] = /^(.*)\/([^/]+)\/[^/]+$/.exec(page) ?? [];
  if (besideScenario !== undefined) {
    const file = page.slice(`${parent}`.length).replace(/\.report(\.\d+)?\.html$/, ".toml");
    return stated.replace(/'$/, "").endsWith(file) ? parent + file : null;
  }
  return inRun !== undefined && [inRun, "latest"].includes(name) ? `${parent}/${inRun}` : null;
}

function relocate() {
  const stated = document.body.dataset.run;
  const path = stated !== undefined && location.protocol === "file:" ? presentPath(stated) : null;
  if (path === null) return;

  const word = /^[\w./+-]+$/.test(path) ? path : `'${path.replaceAll("'", "'\\''")}'`;
  for (const command of document.querySelectorAll(".command, #logs-command")) {
    const [, start, rest] = /^(whitewater \S+ )(.*)$/s.exec(command.textContent ?? "") ?? [];
    if (rest?.startsWith(`${stated}`)) command.textContent = start + word + rest.slice(`${stated}`.length);
  }
}

relocate();
