// Lists what cannot be read on a page: too little contrast by WCAG 2.1, or content that is cut off or covered.
() => {
  const problems = new Set();
  const parse = (colour) => [...colour.match(/[\d.]+/g).map(Number), 1].slice(0, 4);
  const blend = (below, [red, green, blue, alpha]) => [red, green, blue].map((value, index) => alpha * value + (1 - alpha) * below[index]);
  const linearise = (value) => value <= 10.31 ? value / 255 / 12.92 : ((value / 255 + 0.055) / 1.055) ** 2.4;
  const getLuminance = ([red, green, blue]) => 0.2126 * linearise(red) + 0.7152 * linearise(green) + 0.0722 * linearise(blue);
  const getBackground = (element) => element ? blend(getBackground(element.parentElement), parse(getComputedStyle(element).backgroundColor)) : [255, 255, 255];
  const getOpacity = (element) => element ? getComputedStyle(element).opacity * getOpacity(element.parentElement) : 1;
  const isShown = (element) => element.getClientRects().length && !element.closest("details:not([open]) > :not(summary), #js-plotly-tester");

  function checkContrast(element, property, minimum, name) {
    const backgrounds = [getBackground(element)];
    if (element.closest(".heatmap-label")) {
      backgrounds.push(...element.closest(".chart").data[0].colorscale.map(([, colour]) => blend(backgrounds[0], parse(colour))));
    }
    const [red, green, blue, alpha] = parse(getComputedStyle(element)[property]);
    for (const background of backgrounds) {
      const pair = [background, blend(background, [red, green, blue, alpha * getOpacity(element)])].map(getLuminance);
      const ratio = (Math.max(...pair) + 0.05) / (Math.min(...pair) + 0.05);
      if (ratio < minimum) problems.add(`${name} has a contrast of ${ratio.toFixed(2)}`);
    }
  }

  const curves = [...document.querySelectorAll(".curve, .js-line")].filter((curve) => isShown(curve) && parseFloat(getComputedStyle(curve).strokeWidth));
  for (const curve of curves) checkContrast(curve, "stroke", 3, `the curve in ${getComputedStyle(curve).stroke}`);
  for (const key of document.querySelectorAll(".legend i")) checkContrast(key, "borderTopColor", 3, key.parentElement.textContent);
  for (const bars of document.querySelectorAll(".timeline svg, .plot circle")) checkContrast(bars, "fill", 3, "a bar or marker");

  for (const band of document.querySelectorAll(".js-fill, .band")) {
    if (isShown(band) && getOpacity(band) * getComputedStyle(band).fillOpacity > 0.5) problems.add("a band hides the curves");
  }

  const texts = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT);
  while (texts.nextNode()) {
    const text = texts.currentNode.data.trim(), element = texts.currentNode.parentElement;
    if (!text || !isShown(element) || element.closest("title, option")) continue;
    checkContrast(element, element.closest("svg") ? "fill" : "color", 4.5, `"${text}"`);
    const box = element.getBoundingClientRect();
    const frame = element.closest(".main-svg, .scrollable, nav, article, html").getBoundingClientRect();
    const margins = [box.left - frame.left, frame.right - box.right, box.top - frame.top, frame.bottom - box.bottom];
    if (Math.min(...margins) < -1.5) problems.add(`"${text}" is cut off`);
    const plot = element.closest("figure")?.querySelector(".nsewdrag, .plot > svg")?.getBoundingClientRect();
    if (/target [\d.]/.test(text) && plot && box.bottom > plot.top && box.top < plot.bottom) problems.add(`curves can cover "${text}"`);
  }
  return { problems: [...problems], curves: curves.length };
}
