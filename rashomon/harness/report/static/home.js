// Keeps the home page current. The URL holds all state, and the server renders the page for it. This script fetches that
// page after each input and every two seconds, and swaps in the elements that have changed.
const POLL_MILLISECONDS = 2000;
const LOADING_POLL_MILLISECONDS = 200;
const filters = document.getElementById("filters");
const htmlById = new Map([...document.querySelectorAll("[data-live]")].map((element) => [element.id, element.outerHTML]));
let picked = new URLSearchParams(location.search).getAll("pick").slice(0, 2);
let request = null;
let timer = 0;

function schedule() {
  clearTimeout(timer);
  const delay = document.querySelector("progress") ? LOADING_POLL_MILLISECONDS : POLL_MILLISECONDS;
  timer = setTimeout(() => (document.hidden ? schedule() : update(true)), delay);
}

async function update(shouldScan) {
  clearTimeout(timer);
  request?.abort();
  const own = (request = new AbortController());
  try {
    const response = await fetch(location.href, { signal: own.signal, headers: shouldScan ? {} : { "X-Rashomon-Scan": "no" } });
    const page = new DOMParser().parseFromString(await response.text(), "text/html");
    // Only the home page itself is swapped in. Its directory may have been replaced by somebody else's files.
    if (!response.headers.has("X-Rashomon-Home")) return location.assign("/");
    for (const element of page.querySelectorAll("[data-live]")) swap(element);
    document.getElementById("offline").hidden = true;
  } catch {
    if (own.signal.aborted) return;
    document.getElementById("offline").hidden = false;
  }
  schedule();
}

function swap(fresh) {
  const current = document.getElementById(fresh.id);
  const focused = current.contains(document.activeElement) ? document.activeElement : null;
  // Replacing a list box would close it, and replacing selected text would clear the selection.
  const isInUse = focused?.matches("select") || (!getSelection().isCollapsed && current.contains(getSelection().anchorNode));
  if (htmlById.get(fresh.id) === fresh.outerHTML || isInUse) return;
  htmlById.set(fresh.id, fresh.outerHTML);
  const position = focused && similar(current, focused).indexOf(focused);
  current.replaceWith(fresh);
  if (focused) similar(fresh, focused)[position]?.focus({ preventScroll: true });
}

// Returns the links or boxes in a container that have the same ID, or else the same target, as the given element.
function similar(container, element) {
  const key = (other) => other.id || other.getAttribute("href") || other.value;
  return [...container.querySelectorAll("a, input")].filter((other) => key(other) === key(element));
}

function go(parameters) {
  parameters.delete("pick");
  for (const path of picked) parameters.append("pick", path);
  const query = new URLSearchParams([...parameters].filter(([, value]) => value)).toString();
  history.replaceState(null, "", location.pathname + (query && `?${query}`));
  if (!document.activeElement.matches("[type=search]")) getSelection().removeAllRanges();
  update(false);
}

filters.addEventListener("input", () => go(new URLSearchParams(new FormData(filters))));
filters.addEventListener("submit", (event) => event.preventDefault());

document.addEventListener("change", ({ target }) => {
  if (target.name !== "pick") return;
  picked = picked.filter((path) => path !== target.value);
  if (target.checked) picked = [...picked, target.value].slice(-2);
  for (const box of document.getElementsByName("pick")) box.checked = picked.includes(box.value);
  go(new URLSearchParams(location.search));
});

document.addEventListener("keydown", (event) => {
  if (event.ctrlKey || event.metaKey || event.altKey || event.target.matches("select, [type=search]")) return;
  if (event.key === "c") document.getElementById("compare")?.click();
  if (event.key === "/") {
    event.preventDefault();
    filters.elements.q.focus();
  }
});

schedule();
