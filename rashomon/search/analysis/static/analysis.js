"use strict";
// The links to the reports of runs work only while this file is in the search's directory.
(() => {
  const ending = document.querySelector("main").dataset.path.split("/").map(encodeURIComponent).join("/");
  if (location.protocol !== "file:" || location.pathname.endsWith(ending)) return;
  for (const link of document.querySelectorAll("a.run")) link.removeAttribute("href");
  for (const element of document.querySelectorAll(".local")) element.hidden = true;
})();
// Paper cannot be unfolded.
addEventListener("beforeprint", () => {
  for (const details of document.querySelectorAll("details.printed")) details.open = true;
});
// A link to a folded proof unfolds it.
addEventListener("hashchange", () => {
  const target = document.getElementById(decodeURIComponent(location.hash.slice(1)));
  if (target instanceof HTMLDetailsElement) target.open = true;
});
