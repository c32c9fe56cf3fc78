// Sorts a table by the column whose heading is clicked. Cells without a value stay last.
const collator = new Intl.Collator("en", { numeric: true });

function sortTable(table, column, order) {
  const read = (row) => row.cells[column];
  const isNumeric = [...table.tBodies[0].rows].some((row) => "value" in read(row).dataset);
  const getKey = (cell) => isNumeric ? parseFloat(cell.dataset.value?.replace("inf", "Infinity")) : cell.textContent;
  const sign = order === "ascending" ? 1 : -1;
  const keyed = [...table.tBodies[0].rows].map((row) => [getKey(read(row)), row]);
  keyed.sort(([a], [b]) => isNumeric ? isNaN(a) - isNaN(b) || sign * ((a > b) - (a < b)) : sign * collator.compare(a, b));
  table.tBodies[0].append(...keyed.map(([, row]) => row));
  for (const heading of table.tHead.rows[0].cells) {
    if (heading.cellIndex === column) heading.setAttribute("aria-sort", order);
    else heading.removeAttribute("aria-sort");
  }
}

document.addEventListener("click", (event) => {
  const heading = event.target.closest(".sortable thead th");
  if (!heading) return;
  const order = heading.getAttribute("aria-sort") === "ascending" ? "descending" : "ascending";
  sortTable(heading.closest("table"), heading.cellIndex, order);
});

// Gives each table the first layout that fits the page: as it is, with wrapped text, or with a block per row.
function fitTables() {
  for (const region of document.querySelectorAll(".scrollable")) {
    for (const layout of ["plain", "wrapped", "stacked"]) {
      region.dataset.layout = layout;
      if (region.scrollWidth <= region.clientWidth) break;
    }
    if (region.dataset.layout !== "stacked") continue;
    const headings = [...region.querySelector("thead tr:last-child").cells].map((cell) => cell.dataset.heading ?? cell.textContent);
    for (const row of region.querySelectorAll("tbody tr")) {
      for (const cell of row.cells) cell.dataset.heading = headings[cell.cellIndex];
    }
  }
}

fitTables();
addEventListener("resize", fitTables);
document.addEventListener("toggle", fitTables, true);
