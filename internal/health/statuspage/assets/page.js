"use strict";

// Everything that comes from the server is set as text, never as HTML.

const SVG = "http://www.w3.org/2000/svg";
const words = { good: "✓ healthy", warn: "! attention", bad: "✕ failed", unknown: "? unknown" };
const byId = (id) => document.getElementById(id);

// make returns an element with attributes and children. A child may be a string.
function make(name, attributes = {}, ...children) {
  const e = document.createElement(name);
  for (const [key, value] of Object.entries(attributes)) e.setAttribute(key, value);
  e.append(...children.flat().filter((child) => child !== null && child !== ""));
  return e;
}

function draw(name, attributes, text) {
  const e = document.createElementNS(SVG, name);
  for (const [key, value] of Object.entries(attributes)) e.setAttribute(key, value);
  if (text !== undefined) e.textContent = text;
  return e;
}

const time = (millis) => new Date(millis).toLocaleString(undefined, { dateStyle: "medium", timeStyle: "medium" });
const when = (millis) => make("time", { datetime: new Date(millis).toISOString() }, time(millis));
const state = (of) => make("span", { class: "state " + of }, words[of]);
// The server sends null for an empty list.
const some = (all) => all || [];
const list = (kind, items) => make("ul", { class: kind }, some(items).map((item) => make("li", {}, item)));
const facts = (all) => make("dl", {}, some(all).flatMap((f) => [make("dt", {}, f.name), make("dd", {}, f.value)]));

function banner(cluster, title) {
  return make("section", { class: "banner " + cluster.state },
    make(title, {}, cluster.headline),
    cluster.since ? make("p", { class: "faint" }, "since ", when(cluster.since)) : null,
    cluster.busy ? make("p", {}, "In progress: " + cluster.busy) : null,
    some(cluster.why).length ? [make("h3", {}, "Why"), list("", cluster.why)] : [],
    some(cluster.do).length ? [make("h3", {}, "What to do"), list("", cluster.do)] : [],
    some(cluster.codes).length ? make("p", { class: "faint" }, "Look up in the troubleshooting guide: " + cluster.codes.join(", ")) : null);
}

// picture draws the two servers above the witness, with the links between them.
function picture(cluster) {
  const places = [[85, 55], [315, 55], [200, 195]];
  const at = {};
  for (const m of some(cluster.machines)) at[m.name] = m.witness ? places.pop() : places.shift();
  const spoken = some(cluster.machines).map((m) => `${m.name}: ${m.role}, ${m.health}`)
    .concat(some(cluster.links).map((l) => `${l.from} to ${l.to}: ${l.text}`)).join(". ");
  const svg = draw("svg", { viewBox: "0 0 400 250", class: "picture", role: "img", "aria-label": spoken });
  for (const l of some(cluster.links)) {
    const [[x1, y1], [x2, y2]] = [at[l.from], at[l.to]];
    svg.append(draw("line", { x1, y1, x2, y2, class: l.state }));
    const level = y1 === y2;
    svg.append(draw("text", { x: level ? 200 : (x1 + x2) / 2 + (x1 < x2 ? -42 : 42), y: level ? 46 : (y1 + y2) / 2 + 8, class: "small" }, short(l.text, 14)));
  }
  for (const m of some(cluster.machines)) {
    const [x, y] = at[m.name];
    svg.append(draw("rect", { x: x - 70, y: y - 35, width: 140, height: 70, rx: 9, class: m.state }),
      draw("text", { x, y: y - 12, class: "name" }, short(m.name, 15)),
      draw("text", { x, y: y + 7 }, short(m.role, 21)),
      draw("text", { x, y: y + 25, class: "small" }, words[m.state]));
  }
  return svg;
}

const short = (text, most) => (text.length > most ? text.slice(0, most - 1) + "…" : text);

const outcomes = { good: "✓ stays available", warn: "! already down", bad: "✕ the API is down" };

function outcome(o) {
  return [make("strong", {}, `If ${o.machine} fails: `), o.text, " ", make("span", { class: "state " + o.state }, outcomes[o.state])];
}

function forecast(f) {
  return make("details", { id: "applications-" + f.machine },
    make("summary", {}, make("strong", {}, `If ${f.machine} fails: `), f.summary),
    list("", some(f.workloads).map((w) => `${w.name}: ${w.value}`)));
}

function machine(m) {
  return make("section", { class: "card" }, make("h3", {}, m.name, " ", state(m.state)),
    make("p", {}, m.role + (m.health && m.health !== "ok" ? ": " + m.health : "")), facts(m.facts));
}

function details(cluster) {
  return [
    picture(cluster),
    cluster.ifLost ? [make("h2", {}, "If a machine fails now"), list("card-list", cluster.ifLost.map(outcome))] : [],
    cluster.applications ? [make("h2", {}, "Applications"), list("card-list", cluster.applications.map(forecast))] : [],
    make("h2", {}, "Machines"), make("div", { class: "cards" }, some(cluster.machines).map(machine)),
    some(cluster.addresses).length ? [make("h2", {}, "Virtual addresses"), facts(cluster.addresses)] : [],
    cluster.backup ? [make("h2", {}, "Backup"), facts(cluster.backup)] : [],
    make("h2", {}, "History"), make("ol", { class: "history", id: "history-" + cluster.id }),
    make("h2", {}, "Details"), facts(cluster.facts),
  ].flat(2);
}

let history = {};

function showHistory() {
  for (const [id, entries] of Object.entries(history)) {
    const at = byId("history-" + id);
    if (!at) continue;
    const items = entries.map((e) => make("li", { class: e.failover ? "failover" : "" },
      make("p", { class: "faint" }, when(e.at)), make("strong", {}, e.title),
      e.why ? make("p", {}, "Reason: " + e.why) : null, list("faint", e.phases || [])));
    at.replaceChildren(...items.slice(0, 10));
    if (items.length > 10) {
      at.append(make("li", {}, make("details", { id: "more-" + id }, make("summary", {}, `${items.length - 10} earlier events`), make("ol", {}, items.slice(10)))));
    }
  }
}

// keepingPlace runs change, then restores the open sections and the focus.
function keepingPlace(change) {
  const open = new Map([...document.querySelectorAll("details[id]")].map((d) => [d.id, d.open]));
  const focus = document.activeElement && document.activeElement.closest("details[id]");
  change();
  for (const [id, was] of open) if (byId(id)) byId(id).open = was;
  if (focus && !focus.isConnected && byId(focus.id)) byId(focus.id).querySelector("summary").focus();
}

function showView(view) {
  const one = some(view.clusters).length === 1;
  keepingPlace(() => {
    byId("clusters").replaceChildren(...some(view.clusters).flatMap((c) => (one ? [banner(c, "h1"), ...details(c)]
      : [banner(c, "h2"), make("details", { class: "cluster", id: "cluster-" + c.id }, make("summary", {}, "Details of cluster " + c.id), details(c))])));
    showHistory();
  });
  const worst = ["bad", "warn", "unknown", "good"].find((s) => some(view.clusters).some((c) => c.state === s)) || "unknown";
  const subject = one ? "cluster " + view.clusters[0].id : some(view.clusters).length + " clusters";
  byId("cluster").textContent = `${subject}, as seen by ${view.node}`;
  document.title = `${words[worst][0]} ${view.node} – kineshim`;
  byId("footer").textContent = `${view.node} runs version ${view.version}. This page updates automatically and is read-only: use shimctl to make changes.`;
  byId("plots").hidden = !view.plots;
}

const charts = [["Writes per second", ""], ["Commit latency", " ms"], ["Replication lag", " s"]];

function chart(plot, index) {
  const values = plot.points.map((p) => p[index]);
  const known = values.filter((v) => v >= 0);
  const [title, unit] = charts[index];
  const number = (v) => v.toLocaleString(undefined, { maximumFractionDigits: 1 }) + unit;
  const top = Math.max(...known, 0);
  const text = known.length ? `latest ${number(known[known.length - 1])}, highest ${number(top)}` : "no data yet";
  const svg = draw("svg", { viewBox: "0 0 360 100", preserveAspectRatio: "none", role: "img", "aria-label": `${title}: ${text}` });
  svg.append(draw("path", { d: "M0 99.5H360M0 .5H360" }));
  let line = [];
  const end = () => {
    if (line.length) svg.append(draw("polyline", { points: line.join(" ") }));
    line = [];
  };
  values.forEach((v, i) => {
    if (v < 0) end();
    else line.push(`${360 - values.length + i + 0.5},${98 - (top ? (v / top) * 96 : 0)}`);
  });
  end();
  return make("section", { class: "chart" }, make("h3", {}, title), make("p", { class: "faint" }, text), svg);
}

async function showPlots() {
  if (byId("plots").hidden) return;
  const response = await fetch("?part=plots.json");
  if (!response.ok) return;
  const plot = (await response.json())[document.querySelector("input[name=span]:checked").value];
  byId("charts").replaceChildren(...charts.map((_, index) => chart(plot, index)));
}

let heard = Date.now();

function contact() {
  const lost = Date.now() - heard > 8000;
  document.body.classList.toggle("stale", lost);
  byId("contact").classList.toggle("lost", lost);
  const text = lost ? `This machine hasn't responded since ${time(heard)}, so this page is out of date. Open the other server's or the witness's page.` : "Live";
  if (byId("contact").textContent !== text) byId("contact").textContent = text;
}

// A browser doesn't reconnect after an HTTP error, for example while too many pages are open.
function connect() {
  const events = new EventSource("?part=events");
  const on = (name, then) => events.addEventListener(name, (e) => {
    heard = Date.now();
    then(e);
    contact();
  });
  on("view", (e) => {
    const first = byId("plots").hidden;
    showView(JSON.parse(e.data));
    if (first) showPlots();
  });
  on("history", (e) => {
    history = JSON.parse(e.data);
    keepingPlace(showHistory);
  });
  on("alive", () => {});
  events.addEventListener("error", () => {
    if (events.readyState === EventSource.CLOSED) setTimeout(connect, 3000);
  });
}

connect();
setInterval(contact, 1000);
setInterval(() => showPlots().catch(() => {}), 10000);
byId("plots").addEventListener("change", () => showPlots().catch(() => {}));
