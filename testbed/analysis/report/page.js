// Renders the charts with a shared legend, in light or dark mode.
async function loadPlotly() {
  const compressed = Uint8Array.from(atob(document.getElementById("plotly").textContent), (char) => char.charCodeAt(0));
  const stream = new DecompressionStream("gzip");
  const writer = stream.writable.getWriter();
  writer.write(compressed);
  writer.close();
  const script = document.createElement("script");
  script.textContent = await new Response(stream.readable).text();
  document.head.append(script);
}

function drawPage() {
  const source = document.getElementById("figures").textContent;
  const dark = matchMedia("(prefers-color-scheme: dark)");
  const isTouch = matchMedia("(pointer: coarse)").matches;
  const buttons = [...document.querySelectorAll(".legend button")];
  const selector = document.getElementById("algorithm");
  const hidden = new Set();
  let printing = false;

  // Charts take their colours from the style sheet, which has a light and a dark shade of each.
  const getColour = (name) => getComputedStyle(document.body).getPropertyValue(`--${name}`).trim();
  const parseFigures = () => JSON.parse(source, (key, value) => {
    const shade = /^(fill)?color$/.test(key) && value[0] === "#" && getColour(`c${value.slice(1)}`);
    if (!shade) return value;
    return key === "fillcolor" ? `${shade}26` : shade;  // a band has an opacity of 15%
  });
  let figures = parseFigures();

  function applyTheme(layout, width) {
    const foreground = getColour("fg"), line = getColour("line");
    const axis = { gridcolor: line, zerolinecolor: line, linecolor: line, automargin: true, fixedrange: isTouch };
    return {
      ...layout, width, uirevision: true, dragmode: isTouch ? false : "zoom",
      font: { color: foreground, size: 12, family: "system-ui, sans-serif" },
      paper_bgcolor: "rgba(0,0,0,0)", plot_bgcolor: "rgba(0,0,0,0)",
      xaxis: { ...axis, ...layout.xaxis }, yaxis: { ...axis, ...layout.yaxis },
      shapes: (layout.shapes || []).map((shape) => ({ ...shape, line: { color: foreground, ...shape.line } })),
    };
  }

  function draw(element, figure) {
    const isShown = figure?.data.some((trace) => !hidden.has(trace.legendgroup));
    element.closest("figure").hidden = !isShown;
    if (!isShown) return;
    element.style.height = `${figure.layout.height}px`;
    const data = figure.data.map((trace) => ({
      ...trace, visible: !hidden.has(trace.legendgroup),
      ...(trace.error_x && { error_x: { ...trace.error_x, color: getColour("fg"), thickness: 1.5, width: 4 } }),
      ...(trace.texttemplate && { textfont: { color: getColour("fg") } }),
    }));
    const width = printing ? element.clientWidth : undefined;
    Plotly.react(element, data, applyTheme(figure.layout, width), { responsive: true, displayModeBar: false });
  }

  function drawAll() {
    for (const element of document.querySelectorAll(".chart")) {
      const perAlgorithm = element.id === "traffic" || element.id === "links";
      draw(element, figures[perAlgorithm ? `${element.id}-${selector.value}` : element.id]);
    }
    for (const part of document.querySelectorAll(":is(.map, figcaption) [data-index]")) part.toggleAttribute("hidden", part.dataset.index !== selector?.value);
    for (const part of document.querySelectorAll("[data-label]")) part.hidden = hidden.has(part.dataset.label);
  }

  function show(labels) {
    hidden.clear();
    for (const button of buttons) {
      const visible = labels.has(button.dataset.algorithm);
      button.setAttribute("aria-pressed", visible);
      if (!visible) hidden.add(button.dataset.algorithm);
    }
    drawAll();
  }

  const allLabels = new Set(buttons.map((button) => button.dataset.algorithm));
  for (const button of buttons) {
    const label = button.dataset.algorithm;
    const getVisible = () => new Set([...allLabels].filter((other) => !hidden.has(other)));
    button.addEventListener("click", () => {
      const next = getVisible();
      if (!next.delete(label)) next.add(label);
      if (next.size) show(next);  // without any curve, the charts would close and move the legend from under the pointer
    });
    button.addEventListener("dblclick", () => show(getVisible().size === 1 && !hidden.has(label) ? allLabels : new Set([label])));
  }
  selector?.addEventListener("change", drawAll);
  dark.addEventListener("change", () => { figures = parseFigures(); drawAll(); });
  function setPrinting(enabled) {
    printing = enabled;
    document.body.classList.toggle("printing", enabled);
    figures = parseFigures();
    drawAll();
  }
  let collapsed = [];
  addEventListener("beforeprint", () => {
    collapsed = [...document.querySelectorAll("details:not([open]):not(:has(pre))")];
    for (const details of collapsed) details.open = true;
    setPrinting(true);
  });
  addEventListener("afterprint", () => {
    for (const details of collapsed) details.open = false;
    setPrinting(false);
  });
  drawAll();
}

if (window.DecompressionStream) loadPlotly().then(drawPage);
else document.getElementById("unsupported")?.removeAttribute("hidden");
