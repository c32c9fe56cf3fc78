// Refreshes the page in place, preserving checkboxes, expanded sections and sort orders.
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

// Shows the filters that the cards were selected with. After Back, a browser keeps the values that led away.
function showFilters(fields) {
  const query = new URLSearchParams(location.search);
  for (const field of document.querySelectorAll(`.filters :is(${fields})`)) field.value = query.get(field.name) ?? "";
}

let lastHtml = "";

async function refresh() {
  if (document.hidden) return;
  const text = await (await fetch(location.href)).text();
  if (text === lastHtml) return;
  lastHtml = text;
  const fresh = new DOMParser().parseFromString(text, "text/html");
  document.body.dataset.interval = fresh.body.dataset.interval;
  copyState(document, fresh);
  for (const part of document.querySelectorAll("main, [data-live]")) {
    const other = fresh.getElementById(part.id);
    if (other) updateChildren(part, other);
  }
  fitTables();
  showFilters("select");
}

function scheduleRefresh() {
  setTimeout(() => refresh().catch(() => {}).finally(scheduleRefresh), 1000 * document.body.dataset.interval);  // the server may have stopped
}

scheduleRefresh();
addEventListener("pageshow", () => showFilters("select, [type=search]"));
for (const field of document.querySelectorAll(".filters select")) field.addEventListener("change", () => field.form.submit());
