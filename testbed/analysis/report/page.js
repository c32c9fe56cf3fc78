// Draws the charts with one shared legend, in colours that suit a light or a dark page.
async function unpackPlotly() {
  const packed = Uint8Array.from(atob(document.getElementById("plotly").textContent), (letter) => letter.charCodeAt(0));
  const stream = new DecompressionStream("gzip");
  const writer = stream.writable.getWriter();
  writer.write(packed);
  writer.close();
  const script = document.createElement("script");
  script.textContent = await new Response(stream.readable).text();
  document.head.append(script);
}

function drawPage() {
  const source = document.getElementById("figures").textContent;
  const dark = matchMedia("(prefers-color-scheme: dark)");
  const touched = matchMedia("(pointer: coarse)").matches;
  const buttons = [...document.querySelectorAll("#legend button")];
  const which = document.getElementById("which");
  const hidden = new Set();
  let onPaper = false;

  // Black is one of the palette's colours, and invisible on a dark page.
  const figuresIn = (night) => JSON.parse(
    night ? source.replaceAll("#000000", "#ffffff").replaceAll("rgba(0, 0, 0,", "rgba(255, 255, 255,") : source);
  let figures = figuresIn(dark.matches);

  const inks = () => dark.matches && !onPaper ? ["#d8d8d8", "#3d3d3d"] : ["#333333", "#e2e2e2"];

  function inked(layout, width) {
    const [ink, line] = inks();
    const axis = { gridcolor: line, zerolinecolor: line, linecolor: line, fixedrange: touched };
    return {
      ...layout, width, uirevision: true, dragmode: touched ? false : "zoom",
      font: { color: ink, size: 12, family: "system-ui, sans-serif" },
      paper_bgcolor: "rgba(0,0,0,0)", plot_bgcolor: "rgba(0,0,0,0)",
      xaxis: { ...axis, ...layout.xaxis }, yaxis: { ...axis, ...layout.yaxis },
      shapes: (layout.shapes || []).map((shape) => ({ ...shape, line: { color: ink, ...shape.line } })),
    };
  }

  function draw(element, figure) {
    element.closest("figure").hidden = !figure;
    if (!figure) return;
    element.style.height = `${figure.layout.height}px`;
    const data = figure.data.map((trace) => ({
      ...trace, visible: !hidden.has(trace.legendgroup),
      ...(trace.error_x && { error_x: { ...trace.error_x, color: inks()[0], thickness: 1.5, width: 4 } }),
    }));
    const width = onPaper ? element.clientWidth : undefined;
    Plotly.react(element, data, inked(figure.layout, width), { responsive: true, displayModeBar: false });
  }

  function drawAll() {
    for (const element of document.querySelectorAll(".chart")) {
      const mapped = element.id === "traffic" || element.id === "links";
      draw(element, figures[mapped ? `${element.id}-${which.value}` : element.id]);
    }
    for (const part of document.querySelectorAll("[data-which]")) part.toggleAttribute("hidden", part.dataset.which !== which.value);
    for (const part of document.querySelectorAll("[data-of]")) part.hidden = hidden.has(part.dataset.of);
  }

  function show(labels) {
    hidden.clear();
    for (const button of buttons) {
      const shown = labels.has(button.dataset.algorithm);
      button.setAttribute("aria-pressed", shown);
      if (!shown) hidden.add(button.dataset.algorithm);
    }
    drawAll();
  }

  const every = new Set(buttons.map((button) => button.dataset.algorithm));
  for (const button of buttons) {
    const label = button.dataset.algorithm;
    const shown = () => new Set([...every].filter((other) => !hidden.has(other)));
    button.addEventListener("click", () => {
      const next = shown();
      if (!next.delete(label)) next.add(label);
      show(next);
    });
    button.addEventListener("dblclick", () => show(shown().size === 1 && !hidden.has(label) ? every : new Set([label])));
  }
  which?.addEventListener("change", drawAll);
  dark.addEventListener("change", () => { figures = figuresIn(dark.matches); drawAll(); });
  function lay(paper) {
    onPaper = paper;
    document.body.classList.toggle("on-paper", paper);
    figures = figuresIn(dark.matches && !paper);
    drawAll();
  }
  addEventListener("beforeprint", () => lay(true));
  addEventListener("afterprint", () => lay(false));
  drawAll();
}

if (window.DecompressionStream) unpackPlotly().then(drawPage);
else document.getElementById("unable")?.removeAttribute("hidden");
