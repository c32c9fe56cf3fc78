// Refreshes the page in place, preserving checkboxes, expanded sections and the scroll position.
function copyState(from, to) {
  for (const box of from.querySelectorAll("input[type=checkbox]")) {
    for (const other of to.querySelectorAll("input[type=checkbox]")) if (other.value === box.value) other.checked = box.checked;
  }
  for (const details of from.querySelectorAll("details")) {
    const other = to.querySelector(`#${CSS.escape(details.id)}`);
    if (other) other.open = details.open;
  }
}

let lastHtml = "";

async function refresh() {
  if (document.hidden) return;
  const text = await (await fetch(location.href)).text();
  if (text === lastHtml) return;
  lastHtml = text;
  const fresh = new DOMParser().parseFromString(text, "text/html");
  document.body.dataset.interval = fresh.body.dataset.interval;
  const main = document.querySelector("main"), newMain = fresh.querySelector("main");
  if (!main || !newMain) return;
  const count = document.querySelector("#count");
  if (count) count.textContent = fresh.querySelector("#count").textContent;
  const cards = [...main.children], newCards = [...newMain.children];
  const sameOrder = cards.length === newCards.length && cards.every((card, index) => card.id === newCards[index].id);
  copyState(main, newMain);
  if (!sameOrder) main.replaceChildren(...newCards);
  else cards.forEach((card, index) => { if (!card.isEqualNode(newCards[index])) card.replaceWith(newCards[index]); });
}

function scheduleRefresh() {
  setTimeout(() => refresh().catch(() => {}).finally(scheduleRefresh), 1000 * document.body.dataset.interval);  // the server may have stopped
}

scheduleRefresh();
for (const field of document.querySelectorAll(".filters select")) field.addEventListener("change", () => field.form.submit());
