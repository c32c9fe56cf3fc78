// Refreshes the page in place, preserving checkboxes, expanded sections, sort orders and the focus.
function copyState(from, to) {
  for (const box of from.querySelectorAll("input[type=checkbox]")) {
    for (const other of to.querySelectorAll("input[type=checkbox]")) if (other.value === box.value) other.checked = box.checked;
  }
  for (const details of from.querySelectorAll("details[id]")) {
    const other = to.querySelector(`#${CSS.escape(details.id)}`);
    if (other) other.open = details.open;
  }
  for (const heading of from.querySelectorAll("th[aria-sort]")) {
    const table = to.querySelector(`table[data-title="${CSS.escape(heading.closest("table").dataset.title)}"]`);
    const other = [...table?.tHead.rows[0].cells ?? []].find((cell) => cell.textContent === heading.textContent);
    if (other) sortTable(table, other.cellIndex, heading.getAttribute("aria-sort"));
  }
}

function updateChildren(parent, fresh) {
  const parts = [...parent.childNodes], newParts = [...fresh.childNodes];
  const sameOrder = parts.length === newParts.length && parts.every((part, index) => part.id === newParts[index].id);
  if (!sameOrder) parent.replaceChildren(...newParts);
  else parts.forEach((part, index) => { if (!part.isEqualNode(newParts[index])) part.replaceWith(newParts[index]); });
}

// Returns a function that gives the focus to the element that has replaced the focused one.
function saveFocus() {
  const focused = document.activeElement;
  const anchor = focused.closest("[id]")?.id;
  // The text of a summary has counts, which change.
  const getName = (element) => element.matches("summary") || (element.href ?? element.ariaLabel ?? element.textContent);
  const listPeers = () => [...document.getElementById(anchor)?.querySelectorAll(focused.tagName) ?? []];
  const listNamesakes = () => listPeers().filter((element) => getName(element) === getName(focused));
  const index = listNamesakes().indexOf(focused);
  return () => listNamesakes()[index]?.focus({ preventScroll: true });
}

// Shows the filters that the cards were selected with. After Back, a browser keeps the values that led away.
function showFilters(fields) {
  const query = new URLSearchParams(location.search);
  for (const field of document.querySelectorAll(`.filters :is(${fields})`)) field.value = query.get(field.name) ?? "";
}

function enableComparison() {
  const button = document.querySelector(".compare button");
  if (button) button.disabled = !document.querySelector("[name=experiment]:checked");
}

let lastHtml = "";

async function refresh() {
  if (document.hidden) return;
  const response = await fetch(location.href).catch(() => null);
  const isServed = response !== null && response.status < 500;  // a proxy answers for a server that has stopped
  document.getElementById("offline").hidden = isServed;
  const text = isServed ? await response.text() : lastHtml;
  if (text === lastHtml) return;
  lastHtml = text;
  const fresh = new DOMParser().parseFromString(text, "text/html");
  document.body.dataset.interval = fresh.body.dataset.interval;
  copyState(document, fresh);
  const restoreFocus = saveFocus();
  for (const part of document.querySelectorAll("main, [data-live]")) {
    const other = fresh.getElementById(part.id);
    if (other) updateChildren(part, other);
  }
  fitTables();
  restoreFocus();
  showFilters("select");
  enableComparison();
}

function scheduleRefresh() {
  setTimeout(() => refresh().catch(() => {}).finally(scheduleRefresh), 1000 * document.body.dataset.interval);  // a response may break off
}

scheduleRefresh();
for (const type of ["pageshow", "change"]) addEventListener(type, enableComparison);
addEventListener("pageshow", () => showFilters("select, [type=search]"));
for (const field of document.querySelectorAll(".filters select")) field.addEventListener("change", () => field.form.submit());
