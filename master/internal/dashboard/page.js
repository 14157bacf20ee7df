// This script polls the master for the cluster's status and shows it. It inserts all text as text, never as HTML.

const $ = id => document.getElementById(id);

// el makes an element; a class may follow its name after a dot.
function el(name, ...content) {
  const [tag, style] = name.split(".");
  const e = document.createElement(tag);
  if (style) e.className = style;
  e.append(...content.filter(c => c || c === 0));
  return e;
}

const shown = {}; // the source of each part; an unchanged part stays, and keeps its selection

function show(id, data, make) {
  const text = JSON.stringify(data);
  if (shown[id] === text) return;
  shown[id] = text;
  $(id).replaceChildren(...make(data).filter(c => c));
}

const number = n => n.toLocaleString("en");
const some = (n, what) => `${number(n)} ${what}${n === 1 ? "" : "s"}`;
const byName = (a, b) => a.id.localeCompare(b.id, "en", { numeric: true });
const clock = t => t.toLocaleTimeString("en", { hour: "2-digit", minute: "2-digit", hourCycle: "h23" });

function scaled(n, step, units) {
  let unit = 0;
  for (; n >= 999.5 && unit < units.length - 1; unit++) n /= step;
  return `${Number(n.toPrecision(3))} ${units[unit]}`;
}
const bytes = n => scaled(n, 1024, ["B", "KiB", "MiB", "GiB", "TiB", "PiB"]);
const duration = ns => scaled(ns / 1000, 1000, ["µs", "ms", "s"]);

function time(at) {
  const t = new Date(at), today = t.toDateString() === new Date().toDateString();
  const e = el("time", today ? "" : t.toLocaleDateString("en", { day: "numeric", month: "short" }) + " ", clock(t));
  e.dateTime = t.toISOString();
  e.title = t.toLocaleString();
  return e;
}

// sentence begins with a capital, unless a server's name stands there.
const sentence = (text, name) => (name && text.startsWith(name) ? text : text[0].toUpperCase() + text.slice(1)) + ".";

// whole keeps names with hyphens in one line, and prose shows 'commands' as such.
const whole = text => text.split(/(\S*-\S*)/).map((part, i) => (i % 2 ? el("span.word", part) : part));
const prose = text => text.split(/\B'([^']+)'\B/).map((part, i) => (i % 2 ? el("code", ...whole(part)) : part));

const about = s => (s < 90 ? "a minute" : s < 5400 ? `${Math.round(s / 60)} minutes` : `${Math.round(s / 3600)} hours`);
const left = (size, seconds) => (size ? `, ${bytes(size)}` : "") + (seconds ? `, for about ${about(seconds)}` : "");

// hasShards reports whether counting copies would mislead, as status.Coding.HasShards does. An older leader has no coding.
const hasShards = ({ coding: c }) => !!c && (c.chunks > 0 || c.left > 0 || c.setting === "on" && !c.counted);

// safety describes a cluster in which no chunk lacks anything.
function safety(s) {
  const spare = (s.chunks.by_wanted_copies?.[0] ?? s.chunks).wanted_copies - 1; // the least
  return hasShards(s) && spare > 0 ? `Every chunk survives the loss of any ${spare > 1 ? `${spare} chunkservers` : "chunkserver"}.` :
    hasShards(s) ? "Every chunk can be read." : "Every chunk has all its copies.";
}

const uncoded = { young: "newer than coding-after", small: "in small chunks", garbage: "in chunks that are mostly garbage",
  cluster: "for lack of a code" };

// conversion describes the chunks that change their form, and those that stay whole.
function conversion(c) {
  const whole = (c?.uncoded ?? []).filter(u => u.bytes > 0).map(u => `${bytes(u.bytes)} ${uncoded[u.why] ?? `(${u.why})`}`);
  return [
    c?.left > 0 && (c.setting === "on" ? !c.hindrance && `Chunks become ${c.code} shards: ${bytes(c.left)} left.` :
      `Shards become copies again: ${bytes(c.left)} left.`),
    whole.length > 0 && `Not coded: ${whole.join(", ")}.`,
  ];
}

// work describes the running repair, rebalancing and coding.
function work({ recopies: copies, balance, coding }) {
  const waits = copies.waits ?? []; // an older leader does not say
  const now = copies.left_chunks - waits.reduce((n, w) => n + w.chunks, 0);
  return [
    now > 0 && `New copies${hasShards({ coding }) ? " or shards" : ""} are being made of ${some(now, "chunk")}${left(copies.left_bytes, copies.seconds_left)}.`,
    ...waits.map(w => `${some(w.chunks, "chunk")} not copied yet (${w.why}).`),
    balance.moving > 0 && `Chunks move to emptier servers${left(balance.left_bytes, balance.seconds_left)}.`,
    ...conversion(coding),
  ].filter(x => x);
}

const isNew = s => s.chunkservers.length === 0 && s.chunks.total === 0 && !s.without_leader &&
  s.masters.some(m => m.leader);

// health returns the headline, the sentences below it (remedies and running work), and further hints.
function health(s) {
  if (s.health === "HEALTHY") return ["All is well.", [safety(s), ...work(s)], s.reasons];
  if (isNew(s)) {
    return ["This cluster is new.", ["It needs a chunkserver to keep the bytes of files: 'lcfs token create --role " +
      "chunkserver' on this machine makes a token, and 'lcfs chunkserver --join - --disk DIR', here or elsewhere, " +
      "asks for it."], []];
  }
  // a dead server is a better headline than its consequences, unless the cluster is unavailable
  const cause = s.health !== "UNAVAILABLE" && s.reasons.find(r => r.server && r.health !== "HEALTHY");
  const first = cause || s.reasons[0];
  const host = [...s.masters, ...s.chunkservers].find(x => x.id === first.server)?.host;
  const below = [sentence(first.remedy), host && `The machine of ${first.server} is ${host}.`, unknown(s), ...work(s)];
  return [sentence(first.what, first.server), below.filter(x => x), s.reasons.filter(r => r !== first)];
}

// unknown says what a master cannot know that has no leader to ask.
function unknown({ without_leader: alone, masters }) {
  if (!alone) return "";
  const why = masters.some(m => m.leader) ? "cannot ask the leader" :
    `has had no leader since ${alone.since ? clock(new Date(alone.since)) : "it started"}`;
  return `The state of chunkservers, copies and mounts is not known: ${alone.master} ${why}.`;
}

function bar(used, capacity, full = used > 0.9 * capacity) {
  const part = el(full ? "i.full" : "i");
  part.style.width = `${100 * used / capacity}%`;
  return el("div.bar", part);
}

// place says where a server runs; an older server does not name its machine.
const place = s => [s.host, s.addr].filter(x => x).join(" · ");

const duplicate = s => s.duplicate && el("div.bad", `a copy runs on ${place(s.duplicate)}`);
const witnesses = u => [u.servers && some(u.servers, "server"), u.mounts && some(u.mounts, "mount")].filter(x => x).join(" and ");

function chunkserver(s, led) {
  const well = s.state === "alive", known = led && s.capacity > 0;
  const state = s.state === "suspect" ? "no answer" : s.state;
  return el("li",
    el("div.top", el("span", s.id), well ? known && el("span.soft", `${Math.round(100 * s.used / s.capacity)} %`) :
      el(state === "draining" || state === "unknown" ? "span.warn" : "span.bad", state)),
    el("div.soft", place(s)),
    s.unreached && el("div.bad", `port ${s.unreached.port} is not reached by ${witnesses(s.unreached)}`),
    duplicate(s),
    known && well && bar(s.used, s.capacity),
    el("div.soft", known && `${bytes(s.used)} of ${bytes(s.capacity)}`, known && s.zone && " · ", s.zone),
    ...(s.sick_disks ?? []).map(d => el("div.warn", `${d.dir}: ${d.why}`)));
}

function master(m, led) {
  const away = m.unreachable ? "unreachable" : led ? "dead" : "no answer";
  const state = !m.alive ? away : m.leader ? "leads" : m.votes ? "follows"
    : m.awaits_third ? "waits for a third master" : "does not vote yet";
  return el("li", el("div.top", el("span", m.id), el(m.alive ? "span.soft" : "span.bad", state)),
    el("div.soft", place(m)), m.disk_size > 0 && el("div.soft", `${bytes(m.disk_free)} free`), duplicate(m));
}

const takeover = t => el(t.recent_crashes > 0 ? "div.warn" : "div.soft", "process replaced ", time(t.at),
  t.crash ? " after a crash" : " on request", t.why && ` (${t.why})`);

function mount(m) {
  const state = { live: "", late: "silent", lost: "not connected" }[m.state] ?? m.state;
  return el("li", el("div.top", el("span", m.host), el("span.warn", state)), el("div.soft", m.mount),
    m.waits > 0 && el("div.warn", `changes have waited for the masters for ${m.waits} s`), m.takeover && takeover(m.takeover));
}

// quota is the cell for a project's bytes or files; unit writes their number.
function quota({ used, limit }, unit) {
  if (!limit) return el("td", unit(used));
  const percent = Math.floor(100 * used / limit), full = used >= limit, short = percent >= 80;
  return el("td", el("div.top", el("span", `${unit(used)} of ${unit(limit)}`),
    el(full ? "span.bad" : short ? "span.warn" : "span.soft", full ? "full" : `${percent} %`)), bar(used, limit, short));
}

const project = p => el("tr",
  el("td", el("div", p.label ?? p.id), el("div.soft", [p.label && p.id, p.outer && `in ${p.outer}`].filter(x => x).join(" · "))),
  quota(p.bytes, bytes), quota(p.files, number), quota(p.metadata ?? { used: 0 }, bytes),
  el("td.soft", p.replicas === 1 ? "one copy" : `${p.replicas} copies`, !p.snapshots && ", no snapshots"));

function facts(s, mounts) {
  const live = s.chunkservers.filter(c => c.state !== "dead");
  const sum = field => bytes(live.reduce((n, c) => n + c[field], 0));
  const { total, healthy } = s.chunks;
  const complete = total === healthy ? `all ${number(total)}` : `${number(healthy)} of ${number(total)}`;
  return [["Space used", `${sum("used")} of ${sum("capacity")}`],
    ...(s.space ? [["Free for files", bytes(s.space.free)]] : []),
    ...(s.coding?.chunks > 0 ? [["Coded", bytes(s.coding.bytes)], ["Freed by coding", bytes(s.coding.freed)]] : []),
    [hasShards(s) ? "Chunks as safe as wanted" : "Chunks with all copies", s.chunks.unknown ? "not known yet" : complete],
    ["Mounts", number(mounts)]].map(([name, value]) => el("div", el("dt", name), el("dd", value)));
}

// list returns a line for each, or says that there is none.
const list = (all, line) => (all.length ? all.map(line) : [el("li.soft", "None yet.")]);

// top fills in the head of the page. A screen reader announces only changes of the headline.
function top(state, headline, doing) {
  document.title = `${headline} – lcfs`;
  show("state", state, () => [state && el(state === "DEGRADED" ? "span.warn" : "span.bad", state)]);
  show("headline", headline, whole);
  show("doing", doing, () => doing.map(d => el("p", ...prose(d))));
}

function draw(now) {
  // only a leader knows the disks' use and the mounts
  const s = now.status, led = !s.without_leader && s.masters.some(m => m.leader);
  s.chunkservers = s.chunkservers.filter(c => c.state !== "left").sort(byName);
  const [headline, doing, others] = health(s);
  top(s.health === "HEALTHY" || isNew(s) ? "" : s.health, headline, doing);
  show("master", now.master, m => [m]);
  show("reasons", others, all => all.map(r =>
    el("li", sentence(r.what, r.server), el("div.soft", ...prose(sentence(r.remedy))))));
  show("facts", [led, s.chunkservers, s.chunks, s.space, s.coding, now.mounts],
    () => (led && s.chunkservers.length > 0 ? facts(s, now.mounts) : []));
  show("masters", [led, s.masters.sort(byName)], () => s.masters.map(m => master(m, led)));
  show("chunkservers", [led, s.chunkservers], () => s.chunkservers.map(c => chunkserver(c, led)));
  $("used-by").hidden = !led;
  const mounts = s.sessions.map(({ host, mount, state, takeover, oldest_unsettled_s: waits }) =>
    ({ host, mount, state, takeover, waits: Math.floor(waits) }));
  const more = now.mounts - mounts.length;
  show("mounts", [mounts, more], () => [...list(mounts, mount),
    more > 0 && el("li.soft", `and ${number(more)} more: see 'lcfs status'`)]);
  const projects = s.projects ?? []; // an older leader has none
  $("quotas").hidden = projects.length === 0;
  show("projects", projects, all => all.map(project));
  show("more-projects", now.projects - projects.length, n => [n > 0 && `and ${number(n)} more: see 'lcfs project list'`]);
  show("events", now.events, all => list(all, e => el("li", time(e.at), el("span", e.text))));
  show("snapshots", now.snapshots, all => list(all, p => el("li", el("span", p.name), el("span.soft", bytes(p.bytes)))));
  $("cluster").hidden = false;
}

const every = 5 * 60; // the charts have a point for each five minutes
const moment = (from, x) => new Date((from + x) * every * 1000);

// span returns where a chart begins, and how many points it has: a day's, or those of a new cluster.
function span(minutes) {
  const end = Math.ceil(Date.now() / 1000 / every), first = Math.floor(minutes[0][0] / every);
  const slots = Math.min(24 * 3600 / every, Math.max(3600 / every, end - first));
  return [end - slots, slots];
}

// averages returns a number for each point of a chart, null where no minute was noted.
function averages(minutes, from, slots, value) {
  const sums = Array.from({ length: slots }, () => ({ sum: 0, count: 0 }));
  for (const m of minutes) {
    const slot = sums[Math.floor(m[0] / every) - from];
    if (slot) slot.sum += value(m), slot.count++;
  }
  return sums.map(s => (s.count ? s.sum / s.count : null));
}

// line returns the path through points of heights from 0 to 1, with gaps. One alone is a dot.
function line(heights) {
  const follows = x => x > 0 && heights[x - 1] !== null;
  const step = (at, x) => (follows(x) ? `L${at}` : `M${at}h0`);
  return heights.map((h, x) => (h === null ? "" : step(`${x} ${(100 - 96 * h).toFixed(1)}`, x))).join("");
}

// drawing makes an SVG of paths with a class each, for the eye alone: the numbers stand beside it.
function drawing(slots, paths) {
  const name = "http://www.w3.org/2000/svg", svg = document.createElementNS(name, "svg");
  const set = (e, values) => Object.entries(values).forEach(([key, value]) => e.setAttribute(key, value));
  set(svg, { viewBox: `0 0 ${slots - 1} 100`, preserveAspectRatio: "none", "aria-hidden": true });
  for (const [style, d] of paths) {
    set(svg.appendChild(document.createElementNS(name, "path")), { class: style, d });
  }
  return svg;
}

// hours are the labels below a chart, a few at round times.
function hours(from, slots) {
  const row = el("div.hours"), apart = slots > 144 ? 360 : slots > 36 ? 120 : 30; // minutes
  row.ariaHidden = "true";
  for (let x = 0; x < slots; x++) {
    const t = moment(from, x), at = x / (slots - 1);
    if ((t.getHours() * 60 + t.getMinutes()) % apart || at < 0.03 || at > 0.97) continue;
    row.append(el("span", clock(t)));
    row.lastChild.style.left = `${100 * at}%`;
  }
  return row;
}

// chart shows the last day. Each line has a name, a class and its value in a minute; unit writes a value, and scale says
// how high it stands. Under the pointer are the values of that moment.
function chart(title, minutes, unit, scale, lines) {
  const [from, slots] = span(minutes);
  for (const l of lines) l.values = averages(minutes, from, slots, l.value);
  const most = scale(Math.max(1, ...lines.flatMap(l => l.values)));
  const heights = l => l.values.map(v => (v === null ? null : scale(v) / most));
  const svg = drawing(slots, [...lines.map(l => [l.style, line(heights(l))]), ["at", ""]]);
  const caption = el("figcaption");
  const say = (value, when, mark) => {
    caption.replaceChildren(el("b", title), ...lines.map(l => el(`i.${l.style}`, `${l.name} ${unit(value(l) ?? 0)}`)),
      el("span.soft", when));
    svg.lastChild.setAttribute("d", mark);
  };
  svg.onpointerleave = () => say(l => Math.max(...l.values), "at most", "");
  svg.onpointermove = e => {
    const x = Math.min(slots - 1, Math.max(0, Math.round(e.offsetX / svg.clientWidth * (slots - 1))));
    say(l => l.values[x], `at ${clock(moment(from, x))}`, `M${x} 0V100`);
  };
  svg.onpointerleave();
  return el("figure", caption, svg, hours(from, slots));
}

function drawDay(minutes) {
  $("day").hidden = minutes.length === 0;
  if (minutes.length === 0) return;
  show("charts", minutes, () => [
    chart("Throughput", minutes, n => `${bytes(n)}/s`, n => n, [
      { name: "read", style: "first", value: m => m[1] / 60 },
      { name: "written", style: "second", value: m => m[2] / 60 }]),
    chart("An operation takes", minutes, duration, ns => Math.log1p(ns / 1e4), [
      { name: "mostly", style: "first", value: m => m[3] },
      { name: "one in a hundred", style: "second", value: m => m[4] }]),
  ]);
}

let heard; // when the master answered last

// troubled says why the page cannot be updated, gives the remedy, and marks the content as old.
function troubled(state, why, remedy = "") {
  document.body.classList.add("old");
  top(state, why, [remedy, heard && `What you see below is from ${clock(heard)}.`].filter(x => x));
}

// get returns nothing if there is no answer, or a refusal.
async function get(file) {
  try {
    const r = await fetch(file, { signal: AbortSignal.timeout(15000) });
    if (r.ok) return await r.json();
    const [why, remedy] = (await r.text()).split("\n");
    troubled(r.status === 403 ? "" : "NO ANSWER", why, remedy);
  } catch {
    troubled("NO ANSWER", "This master does not answer.",
      "This page goes on trying. If that takes long, see whether the master runs, and the tunnel if there is one. " +
      "Other masters show the same.");
  }
}

// pause lasts longer while the tab is hidden, and ends when the tab becomes visible.
const pause = () => new Promise(next => {
  document.onvisibilitychange = next;
  setTimeout(next, document.hidden ? 30000 : 2000);
});

for (let day = 0; ; await pause()) {
  const now = await get("now.json");
  if (!now) continue;
  try {
    draw(now);
    heard = new Date();
    document.body.classList.remove("old");
    const minutes = Date.now() - day > 60000 && await get("day.json");
    if (minutes) drawDay(minutes), day = Date.now();
  } catch (e) {
    console.error(e);
    troubled("", "This page is older than the master.", "Load it again.");
  }
}
