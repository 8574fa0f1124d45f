"use strict";

// Everything that comes from the server is set as text, never as HTML.

const SVG = "http://www.w3.org/2000/svg";
const symbols = { good: "✓", warn: "!", bad: "✕", unknown: "?", unused: "–" };
const byId = (id) => document.getElementById(id);

// make returns an element with attributes and children. A child may be a string.
function make(name, attributes = {}, ...children) {
  const e = document.createElement(name);
  for (const [key, value] of Object.entries(attributes)) e.setAttribute(key, value);
  e.append(...children.flat().filter((child) => child !== null && child !== ""));
  return e;
}

function draw(name, attributes) {
  const e = document.createElementNS(SVG, name);
  for (const [key, value] of Object.entries(attributes)) e.setAttribute(key, value);
  return e;
}

const time = (millis) => new Date(millis).toLocaleString(undefined, { dateStyle: "medium", timeStyle: "medium" });
const when = (millis) => make("time", { datetime: new Date(millis).toISOString() }, time(millis));
// The server sends null for an empty list.
const some = (all) => all || [];
const list = (kind, items) => make("ul", { class: kind }, some(items).map((item) => make("li", {}, item)));

const faint = (...children) => make("p", { class: "faint" }, ...children);
const icon = (state) => make("span", { class: "icon " + state, "aria-hidden": "true" }, symbols[state]);
const marked = (state, ...text) => make("div", { class: "cell " + state }, icon(state), make("span", {}, ...text));
const cell = (c) => (c.text === "-" ? faint("–") : marked(c.state, commands(c.text)));
const fold = (id, title, ...children) => make("details", { id }, make("summary", {}, title), ...children);
// inParts marks an element whose children are updated one by one, because some of them change often.
const inParts = (e) => Object.assign(e, { parts: [...e.children] });

// commands sets what follows a colon or a parenthesis in a code font, unless it is a sentence about a command.
function commands(text) {
  const parts = text.split(
    /(: |\()((?:sudo|shimctl|systemctl|journalctl|kubectl) (?:[\w =\/&-]|\.\w)*\w)(?=$|[.,;] | \(|\))/);
  return parts.map((part, i) => (i % 3 === 2 && !/ (the|shows|there)\b/.test(part) ? make("code", {}, part) : part));
}

// quoted sets what is between backquotes in a code font.
const quoted = (text) => text.split(/`([^`]*)`/).map((part, i) => (i % 2 ? make("code", {}, part) : part));

// labeled returns lists under the labels that shimctl prints, and that the explanations refer to.
function labeled(...rows) {
  const filled = rows.filter(([, , items]) => some(items).length);
  return make("dl", { class: "labeled" },
    filled.flatMap(([label, kind, items]) => [make("dt", {}, label + ":"), make("dd", {}, list(kind, items))]));
}

function explanation(e, title) {
  const meaning = e.meaning || "A newer release has reported this code. Run `shimctl explain` on that member.";
  return make("section", { class: "explanation" }, make("h4", {}, title),
    labeled(["meaning", "", [quoted(meaning)]],
      ["remedy", "", e.remedy ? [quoted(e.remedy)] : []], ["see", "raw", e.pages]));
}

// A key is a code, and perhaps a member's name after a space.
const keysOf = (code, keys) => some(keys).filter((key) => key.split(" ")[0] === code);

const steps = (label, all) => [label, "steps", some(all).map(commands)];

// hasPlans reports whether the plans stand in for a cause's consequences, and come before its last resorts:
// volumes are restored before their server is replaced.
const hasPlans = (o, c) => c.state === "bad" && some(o.plans).length > 0;

// cause explains its own codes, and then those in doubts.
function cause(cluster, c, doubts) {
  const own = some(cluster.explanations).filter((e) => keysOf(e.code, c.codes).length);
  const also = ["also", "faint", c.consequences];
  const why = ["why", "raw", c.details];
  const orElse = steps("or else", c.fallbacks);
  const [shown, folded] = hasPlans(cluster.overview, c) ? [[], [also, why]] : [[also], [why, orElse]];

  return make("section", { class: "cause" }, make("h3", {}, c.summary), labeled(steps("do", c.do), ...shown),
    fold(`cause-${cluster.id}-${c.summary}`, "Details", labeled(...folded),
      own.map((e) => explanation(e, keysOf(e.code, c.codes).join(", "))),
      doubts.map((e) => explanation(e, e.code + " has no result. If it fails:"))));
}

// plans says what happens to the applications that are down.
function plans(cluster) {
  const o = cluster.overview;
  if (!some(o.plans).length) return [];

  const plan = (p) => make("div", { class: "plan" },
    marked(p.state, make("strong", {}, some(p.applications).join(", ")), ": " + p.fate), labeled(steps("do", p.do)));
  const fallbacks = [...o.plans, ...some(o.causes).filter((c) => hasPlans(o, c))].flatMap((p) => some(p.fallbacks));
  return [inParts(make("section", { class: "cause" }, make("h3", {}, "Applications that are down"), o.plans.map(plan),
    fallbacks.length ? fold("plans-" + cluster.id, "If that doesn't help", labeled(steps("do", fallbacks))) : null))];
}

// problems returns the causes, the plans and the notices. The last cause lists the checks without a result.
function problems(cluster) {
  const causes = some(cluster.overview.causes);
  const notices = some(cluster.overview.notices);
  const failing = [...causes, ...notices].flatMap((c) => some(c.codes));
  const doubts = some(cluster.explanations).filter((e) => !keysOf(e.code, failing).length);
  return [...causes.map((c, i) => cause(cluster, c, i === causes.length - 1 ? doubts : [])), ...plans(cluster),
    ...notices.map((c) => cause(cluster, c, []))];
}

function banner(cluster) {
  const o = cluster.overview;
  return inParts(make("section", { class: "banner " + o.state },
    make("div", { class: "headline" }, icon(o.state), make("div", {}, make("h1", {}, o.headline),
      cluster.since ? faint("since ", when(cluster.since)) : null,
      o.details.busy ? faint("In progress: " + o.details.busy) : null)),
    problems(cluster)));
}

// table returns a heading and a table, or nothing without rows. On a phone, each cell has its column's name.
function table(title, columns, rows) {
  if (!rows.length) return [];
  const row = ([name, ...cells]) => make("tr", {}, make("th", { scope: "row" }, name),
    cells.map((c, i) => make("td", { "data-label": columns[i + 1] }, c)));
  return [make("h2", {}, title), make("table", { "aria-label": title },
    make("thead", {}, make("tr", {}, columns.map((c) => make("th", { scope: "col" }, c)))),
    make("tbody", {}, rows.map(row)))];
}

function machine(m) {
  const name = marked(m.health.state, m.name, make("span", { class: "spoken" }, ": " + m.health.text));
  return [name, m.role, ...[m.datastore, m.k3s, m.disk, m.power].map(cell)];
}

function application(a) {
  const volumes = some(a.volumes).map((v) =>
    make("div", {}, v.name + (v.where ? " on " + v.where : ""), cell(v.backup)));
  const ifLost = a.why ? make("div", {}, cell(a.ifLost), a.why.map((line) => faint(line))) : cell(a.ifLost);
  return [a.name, cell(a.health), some(a.on).join(", ") || faint("–"), ifLost,
    volumes.length ? volumes : faint("–")];
}

// internals returns what shimctl status --wide adds.
function internals(d) {
  const replica = (r) => [r.name, ...[r.role, r.health, r.timeline, r.gate].map((text) => text || faint("–"))];
  return [...table("Replication", ["Machine", "Role", "Health", "Timeline", "Gate"], some(d.replicas).map(replica)),
    list("lines", d.internals), list("lines", d.backup)];
}

function details(cluster) {
  const o = cluster.overview;
  const outcomes = some(o.ifLost).map((f) => marked(f.state, make("strong", {}, `If ${f.machine} fails: `), f.text));
  const outlook = some(o.plans).length ? "Plan, or if that server fails" : "If that server fails";
  return [
    make("dl", { class: "answers" },
      make("dt", {}, "Applications"), make("dd", {}, cell(o.running)),
      make("dt", {}, "Failover"), make("dd", {}, cell(o.failover), outcomes),
      make("dt", {}, "Backup"), make("dd", {}, cell(o.backup)),
      make("dt", {}, "Alarms"), make("dd", {}, cell(o.alarms)),
      o.updates.text ? [make("dt", {}, "Updates"), make("dd", {}, cell(o.updates))] : null),
    table("Machines", ["Machine", "Role", "Datastore", "k3s", "Disk", "Power switch"], some(o.machines).map(machine)),
    some(o.details.addresses).map((a) => faint(`Virtual address ${a.address}: ${a.on}`)),
    some(o.details.notes).map((note) => faint(note)),
    table("Applications", ["Application", "State", "Runs on", outlook, "Volumes"],
      some(o.applications).map(application)),
    make("h2", {}, "History"), make("ol", { class: "history", id: "history-" + cluster.id }),
    inParts(fold("internals-" + cluster.id, "Replication, backup and versions", ...internals(o.details))),
  ].flat();
}

const recentEvents = 5;
let history = {};

const outageColors = { current: "bad", unconfirmed: "unknown", over: "past" };

function entry(e) {
  const title = e.failover || e.outage ? make("strong", {}, e.title) : e.title;
  return make("li", e.outage ? { class: "outage " + outageColors[e.outage] } : {}, faint(when(e.at)),
    make("div", {}, title, e.why ? faint("Reason at the time: " + e.why) : null, faint(some(e.phases).join("; "))));
}

function showHistory() {
  for (const [id, entries] of Object.entries(history)) {
    const at = byId("history-" + id);
    if (!at) continue;
    const items = some(entries).map(entry);
    const earlier = items.splice(recentEvents);
    if (earlier.length) items.push(make("li", {}, fold("more-" + id, "Earlier events", make("ol", {}, earlier))));
    update(at, items);
  }
}

// keepingPlace runs change, then restores the open sections and the focus.
function keepingPlace(change) {
  const open = new Map([...document.querySelectorAll("details[id]")].map((d) => [d.id, d.open]));
  const focus = document.activeElement && document.activeElement.closest("details[id]");
  const link = document.activeElement && document.activeElement.closest("a[id]");
  change();
  if (link && !link.isConnected && byId(link.id)) byId(link.id).focus({ preventScroll: true });
  for (const [id, was] of open) if (byId(id)) byId(id).open = was;
  if (focus && !focus.isConnected && byId(focus.id)) byId(focus.id).querySelector("summary").focus();
}

// update replaces only the children that have changed, so that a selected command stays selected.
function update(parent, children) {
  children.forEach((child, i) => {
    const old = parent.children[i];
    child.source = (child.parts ? child.cloneNode() : child).outerHTML;
    if (!old) parent.append(child);
    else if (old.source !== child.source) old.replaceWith(child);
    if (child.parts) update(parent.children[i], child.parts);
  });
  while (parent.children.length > children.length) parent.lastChild.remove();
}

// siteLine links to the site's own page. The title has what a narrow window cuts off.
function siteLine(site) {
  const href = "?cluster=" + encodeURIComponent(site.id);
  const cause = site.cause || "";
  return make("a", { class: "site " + site.state, id: "site-" + site.id, href, title: `${site.headline} ${cause}` },
    icon(site.state), make("strong", {}, site.name || site.id),
    make("span", {}, site.headline, " ", make("span", { class: "faint" }, cause)),
    site.since ? faint("since ", when(site.since)) : null);
}

// siteList returns a banner and a line for each site. The server sends the worst first.
function siteList(sites) {
  const labels = { bad: "failing or unreachable", warn: "degraded", unknown: "unknown", good: "healthy" };
  const counts = Object.entries(labels).map(([state, label]) => [sites.filter((s) => s.state === state).length, label]);
  const summary = counts.filter(([count]) => count).map((parts) => parts.join(" ")).join(", ");
  const worst = sites[0].state;
  return [
    make("section", { class: "banner sites " + worst },
      make("div", { class: "headline" }, icon(worst), make("h1", {}, `${sites.length} sites: ${summary}.`))),
    ...sites.map(siteLine),
  ];
}

function showView(view) {
  const sites = some(view.sites);
  const [cluster] = some(view.clusters);
  const back = view.shared ? [make("a", { class: "back", href: "?" }, "← All sites")] : [];
  let content = [];
  let subject = "no cluster";
  if (sites.length) {
    content = siteList(sites);
    subject = sites.length + " sites";
  } else if (cluster) {
    content = [...back, banner(cluster), ...details(cluster)];
    subject = (cluster.site ? cluster.site + ", " : "") + "cluster " + cluster.id;
  }

  keepingPlace(() => {
    update(byId("clusters"), content);
    showHistory();
  });

  const worst = (sites[0] || cluster || { state: "unknown" }).state;
  byId("cluster").textContent = `${subject}, as seen by ${view.node}`;
  document.title = `${symbols[worst]} ${view.node} – kineshim`;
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
  const latest = values.at(-1) >= 0 ? number(values.at(-1)) : "unknown";
  const text = known.length ? `latest ${latest}, highest ${number(top)}` : "no data yet";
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
  const cluster = new URLSearchParams(location.search).get("cluster");
  const events = new EventSource("?part=events" + (cluster ? "&cluster=" + encodeURIComponent(cluster) : ""));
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
