// Requests the view that the URL's fragment names, and updates the page in place.
// The server renders and escapes all HTML: see views/markup.py.

const PERIOD_MS = 250;
const TIMEOUT_MS = 10000;
const page = document.getElementById("page");
const notice = document.getElementById("notice");
let shown = { html: "", key: "", at: Date.now() };
let refusal = "";
let wake = () => {};

function route() {
  const [view, query] = location.hash.slice(1).split("?");
  return { view: view || "cluster", parameters: new URLSearchParams(query) };
}

// Change only what differs, so that focus, selection, scrolling and open details are kept.
function update(parent, wanted) {
  const nodes = [...wanted.childNodes];
  nodes.forEach((node, index) => {
    const old = parent.childNodes[index];
    if (!old) parent.append(node);
    else if (old.nodeName !== node.nodeName) old.replaceWith(node);
    else if (old.nodeType !== Node.ELEMENT_NODE) {
      if (old.data !== node.data) old.data = node.data;
    } else if (!old.isEqualNode(node)) {
      for (const name of old.getAttributeNames()) {
        if (name !== "open" && !node.hasAttribute(name)) old.removeAttribute(name);
      }
      for (const { name, value } of node.attributes) {
        if (old.getAttribute(name) !== value) old.setAttribute(name, value);
      }
      update(old, node);
    }
  });
  while (parent.childNodes.length > nodes.length) parent.lastChild.remove();
}

function show(html, key) {
  const template = document.createElement("template");
  template.innerHTML = html;
  const redirect = template.content.querySelector("[data-redirect]");
  if (redirect) return location.replace(redirect.dataset.redirect);
  const isNew = key !== shown.key;
  if (isNew) page.querySelector("main")?.remove();
  update(page, template.content);
  if (isNew) {
    if (shown.key && !document.activeElement.closest("nav")) page.querySelector("main").focus();
    scrollTo(0, 0);
  }
  document.title = `${page.querySelector("h1")?.textContent ?? ""} · raykube`;
  shown = { ...shown, html, key };
}

async function refresh() {
  const hash = location.hash;
  const { view, parameters } = route();
  const key = [view, parameters.get("name"), parameters.get("id"), parameters.get("target")].join();
  parameters.set("view", view);
  const request = new AbortController();
  const timer = setTimeout(() => request.abort(new Error("no response")), TIMEOUT_MS);
  try {
    const response = await fetch(`view?${parameters}`, { signal: request.signal });
    const html = await response.text();
    if (!response.ok) throw new Error(html);
    if (hash !== location.hash) return;
    if (html !== shown.html || key !== shown.key) show(html, key);
    shown.at = Date.now();
    report(refusal, false);
  } catch (error) {
    const age = Math.round((Date.now() - shown.at) / 1000);
    report(`This page is ${age} s old: raykube dashboard does not respond (${error.message}).`, true);
  } finally {
    clearTimeout(timer);
  }
}

function report(text, isStale) {
  if (notice.textContent !== text) notice.textContent = text;
  page.classList.toggle("offline", isStale);
}

addEventListener("hashchange", () => {
  refusal = "";
  wake();
});
document.addEventListener("visibilitychange", () => wake());

document.addEventListener("input", ({ target }) => {
  if (!target.hasAttribute("data-parameter")) return;
  const { view, parameters } = route();
  parameters.set(target.name, target.value);
  history.replaceState(null, "", `#${view}?${parameters}`);
  wake();
});

document.addEventListener("submit", async (event) => {
  event.preventDefault();
  const form = event.target;
  const body = new URLSearchParams(new FormData(form));
  const { view, then } = form.dataset;
  if (view) location.hash = `${view}?${body}`;
  if (!then || form.inert) return;
  form.inert = true; // A second click must not repeat the action.
  try {
    const response = await fetch("act", { method: "POST", body });
    if (!response.ok) throw new Error(await response.text());
    location.replace(then);
  } catch (error) {
    refusal = `The action failed: ${error.message}`;
    form.inert = false;
  }
});

document.addEventListener("click", ({ target, clientX, clientY }) => {
  const map = target.closest("svg.heat");
  if (!map) return;
  const { x, y } = new DOMPoint(clientX, clientY).matrixTransform(map.getScreenCTM().inverse());
  location.hash = `node?cell=${Math.floor(y) * map.dataset.columns + Math.floor(x)}`;
});

// A hidden page sends no requests, so the server stops watching the cluster.
for (;;) {
  const woken = new Promise((resolve) => (wake = resolve));
  if (!document.hidden) {
    await refresh();
    setTimeout(wake, PERIOD_MS);
  }
  await woken;
}
