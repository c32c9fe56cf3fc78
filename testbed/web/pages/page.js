// Keeps the page up to date without losing what its reader has ticked, opened or scrolled to.
function keep(from, to) {
  for (const box of from.querySelectorAll("input[type=checkbox]")) {
    for (const other of to.querySelectorAll("input[type=checkbox]")) if (other.value === box.value) other.checked = box.checked;
  }
  for (const opened of from.querySelectorAll("details")) {
    const other = to.querySelector(`#${CSS.escape(opened.id)}`);
    if (other) other.open = opened.open;
  }
}

let last = "";

async function look() {
  if (document.hidden) return;
  const text = await (await fetch(location.href)).text();
  if (text === last) return;
  last = text;
  const fresh = new DOMParser().parseFromString(text, "text/html");
  document.body.dataset.every = fresh.body.dataset.every;
  const main = document.querySelector("main"), its = fresh.querySelector("main");
  if (!main || !its) return;
  const count = document.querySelector("#count");
  if (count) count.textContent = fresh.querySelector("#count").textContent;
  const cards = [...main.children], others = [...its.children];
  const same = cards.length === others.length && cards.every((card, place) => card.id === others[place].id);
  keep(main, its);
  if (!same) main.replaceChildren(...others);
  else cards.forEach((card, place) => { if (!card.isEqualNode(others[place])) card.replaceWith(others[place]); });
}

function wait() {
  setTimeout(() => look().catch(() => {}).finally(wait), 1000 * document.body.dataset.every);  // the server may have ended
}

wait();
for (const field of document.querySelectorAll(".filters select")) field.addEventListener("change", () => field.form.submit());
