// This script polls the master, and shows the cluster's figures and lists.

import { showCharts } from "./charts.js";
import { hasShards, showHeadline, showHealth } from "./health.js";
import { showMachines } from "./machines.js";
import {
  $, age, badge, bar, byteRate, bytes, clock, compareNames, dotted, duration, el, number, prose, rate, replicas, restartBadge, show, time,
  version,
} from "./text.js";

const fact = (name, value, ...below) => el("div.card", el("dt", name), el("dd.value", value), el("dd.soft", ...below));

// lastBackup tells the two kinds apart, as automatic backups are lost with the masters' disks.
function lastBackup({ status: { backups: { automatic, manual }, masters }, time: now }) {
  const name = "Masters' last backup";
  if (automatic && !(manual && new Date(manual.time) > new Date(automatic.time))) {
    return fact(name, age(automatic.time, now), dotted("automatic", manual ? `manual: ${age(manual.time, now)}` : "no manual one"));
  }
  if (manual) return fact(name, age(manual.time, now), dotted("manual", automatic && `automatic: ${age(automatic.time, now)}`));
  return !masters.some(m => m.version.endsWith("older")) ? fact(name, "none yet", ...prose("'lcfs backup FILE' saves their metadata, but no file's content")) :
    fact(name, "not known", "recorded once all masters run 0.4");
}

function offsiteCopy(o, now) {
  const value = o.last_copy ? age(o.last_copy, now) : "none yet";
  return fact("Last offsite copy", o.overdue ? el("span.warn", value) : value,
    dotted(o.address, o.last_copy && bytes(o.bytes), o.copies > 0 && `${number(o.copies)} ${o.copies === 1 ? "copy" : "copies"}`), o.error && el("div.warn", "the last run has failed"),
    o.on_masters_disk && el("div.warn", "on a master's own disk"));
}

function facts(now) {
  const s = now.status, { total, healthy, unknown } = s.chunks, complete = total === healthy || now.local && s.health === "HEALTHY";
  const sum = field => s.chunkservers.reduce((n, c) => n + (c.state === "dead" ? 0 : c[field]), 0);
  return [
    s.contents && fact(now.volumes ? "In the first volume" : "In the volume", bytes(s.contents.bytes),
      s.contents.files === 1 ? "1 file or directory" : `${number(s.contents.files)} files and directories`,
      inSnapshots(s.contents)),
    fact("Disks used", el("span", bytes(sum("used")), el("span.soft", ` of ${bytes(sum("capacity"))}`)),
      bar(sum("used"), sum("capacity") || 1), "by lcfs and all other programs"),
    s.space && fact("Free for files", bytes(s.space.free), `with ${replicas(s.space.copies)}`),
    fact(hasShards(s) ? "Chunks as safe as wanted" : "Chunks with all replicas",
      unknown ? "not known yet" : !total ? "none yet" : complete ? `all ${number(total)}` : el("span.warn", `${number(healthy)} of ${number(total)}`),
      s.coding.chunks > 0 ? `${bytes(s.coding.bytes)} coded, which has freed ${bytes(s.coding.freed)}` : !now.local && `${replicas(s.chunks.wanted_copies)} wanted`),
    ...(s.offsite ?? []).map(o => offsiteCopy(o, now.time)),
    s.offsite?.length === 0 && fact("Last offsite copy", "none", ...prose("'lcfs offsite add DEST' backs up the files")),
    lastBackup(now)];
}

const takeover = t => el(t.recent_crashes > 0 ? "div.warn" : "div.soft", "process replaced ", time(t.at),
  t.crash ? " after a crash" : " on request", t.why && ` (${t.why})`);

const traffic = (perSecond, unit, total) =>
  el("td", el(perSecond > 0 ? "div" : "div.quiet", unit(perSecond)), total > 0 && el("div.soft", `${bytes(total)} `, el("span.word", "in all")));

const volumeOf = part => part.volume && `volume ${part.volume}`;

function rivalry(m) {
  const wait = duration(m.traffic.lease_wait_seconds_per_second * 1e9), rivals = m.rivals.map(r => r.place).join(", ");
  return el("div.warn", `programs wait ${wait} a second for leases; this mount competes with ${rivals}`);
}

function mount(m) {
  const state = { live: "", away: "", late: "silent", lost: "not connected" }[m.state] ?? m.state, t = m.traffic;
  return el("tr",
    el("td", el("div", el("b", m.host), " ", state && badge("warn", state), restartBadge(m)), el("div.soft", dotted(m.mount, m.resting && (m.state === "away" ? "away" : "resting"), volumeOf(m), version(m))),
      m.oldest_unsettled_s >= 1 && el("div.warn", `changes have waited for the masters for ${Math.floor(m.oldest_unsettled_s)}s`),
      m.rivals && rivalry(m), m.takeover && takeover(m.takeover)),
    ...(t ? [traffic(t.read_bytes_per_second, byteRate, t.read_bytes), traffic(t.written_bytes_per_second, byteRate, t.written_bytes),
      traffic(t.operations_per_second, rate)] : [1, 2, 3].map(() => el("td.soft", "not known"))));
}

// compareMounts ignores the traffic, so that rows keep their places.
const isTroubled = m => ["late", "lost"].includes(m.state) || m.oldest_unsettled_s >= 5;
const compareMounts = (a, b) => isTroubled(b) - isTroubled(a) || compareNames(`${a.host} ${a.mount} ${a.id}`, `${b.host} ${b.mount} ${b.id}`);

// quota shows a project's use of bytes, files or metadata; unit writes their number.
function quota({ used, limit }, unit) {
  if (!limit) return unit(used);
  const percent = Math.floor(100 * used / limit), tone = used >= limit ? "bad" : percent >= 80 ? "warn" : "";
  return el("div", el("div.row", el("span", unit(used), el("span.soft", ` of ${unit(limit)}`)),
    el(`span.${tone || "soft"}`, used >= limit ? "full" : `${percent} %`)), bar(used, limit, tone || "info"));
}

// inSnapshots shows what snapshots hold of a volume.
const inSnapshots = v => (v.snapshot_bytes?.used > 0 || v.snapshot_garbage > 0) && el("div", el("div.soft", "in snapshots"),
  quota(v.snapshot_bytes ?? { used: 0 }, bytes), v.snapshot_garbage > 0 && el("div.soft", `and ${bytes(v.snapshot_garbage)} of garbage`));

// use makes the cells of a project or a volume. Metadata appears only when half of its limit is used.
const use = p => [
  el("td", quota(p.bytes, bytes), 2 * p.metadata?.used >= p.metadata?.limit && el("div", el("div.soft", "metadata"), quota(p.metadata, bytes)),
    inSnapshots(p)),
  el("td", quota(p.files, number))];

function project(p, _, all) {
  const outer = p.outer && `in ${all.find(o => o.id === p.outer)?.label ?? p.outer}`, name = el("b", p.label ?? "Unnamed project");
  name.title = p.id;
  return el("tr", el("td", name,
    el("div.soft", dotted(!p.label && p.id, outer, volumeOf(p), replicas(p.replicas), !p.snapshots && "no snapshots"))), ...use(p));
}

function volume(v, now) {
  const some = (n, noun) => `${number(n)} ${noun}${n === 1 ? "" : "s"}`, r = v.key_renewal;
  const mounts = v.mounts > 0 ? some(v.mounts, "mount") : v.last_mount ? `last mounted ${age(v.last_mount, now)}` : "never mounted";
  const t = v.rates ?? {}, work = dotted(v.new_mounts > 0 && `${some(v.new_mounts, "new mount")} in the last minute`,
    t.read_bytes_per_second >= 1 && `${byteRate(t.read_bytes_per_second)} read`,
    t.written_bytes_per_second >= 1 && `${byteRate(t.written_bytes_per_second)} written`,
    t.operations_per_second >= 1 && `${some(Math.floor(t.operations_per_second), "operation")}/s`);
  return el("tr", el("td", el("b", v.name), v.destroyed ? el("div.warn", "being destroyed") :
    el("div.soft", dotted(some(v.members, "member"), mounts, replicas(v.replicas), !v.snapshots && "no snapshots")),
    v.out_of_room && el("div.warn", "out of room"),
    v.suspended && el("div.warn", `suspended ${age(v.suspended, now)}`),
    work && el("div.soft", work),
    r && el("div.soft", `new key: ${number(r.looked)} of ${some(r.inodes, "file")}`)), ...use(v));
}

const note = text => el("tr", Object.assign(el("td.soft", ...prose(text)), { colSpan: 3 }));

const key = (k, now) => el("li", el("div.row", el("span", k.label || "without a label"), k.read_only && badge("quiet", "read-only")),
  el("div.soft", k.mounted ? `mounted on ${k.host} ${age(k.mounted, now)}` : "no mount is known"));

const setting = ([name, value]) => el("li.row", el("span", name), el("b", value));

// list returns a line for each, or says that there is none.
const list = (all, line) => (all.length ? all.map(line) : [el("li.soft", "None yet.")]);

// count says how long a list is, and which command shows the rest.
const count = (shown, total, command) =>
  prose(shown.length < total ? `${shown.length} of ${number(total)}; '${command}' shows all` : number(total));

function showLists(now, led) {
  const mounts = now.status.sessions.sort(compareMounts), projects = now.status.projects ?? []; // a leader of 0.2 has none
  $("used-by").hidden = !led;
  show("mount-count", ...count(mounts, now.mounts, "lcfs status"));
  show("mounts", ...mounts.map(mount), mounts.length === 0 && note("The volume is not mounted."));
  const volumes = now.status.volumes ?? [];
  $("further").hidden = volumes.length === 0;
  show("volume-count", ...count(volumes, now.volumes ?? 0, "lcfs volume list"));
  show("volumes", ...volumes.map(v => volume(v, now.time)));
  $("quotas").hidden = projects.length === 0;
  show("project-count", ...count(projects, now.projects, "lcfs project list"));
  show("projects", ...projects.map(project), projects.some(p => !p.label) &&
    note("The masters cannot read paths. 'lcfs project list' shows them, and 'lcfs project set DIR --label NAME' gives a name."));
  show("events", ...list(now.events, e => el("li", time(e.at), el("span", e.text))));
  const kept = now.schedule.map((n, i) => n > 0 && `${n} ${["hourly", "daily", "weekly"][i]}`).filter(Boolean);
  show("schedule", kept.length ? `keeps ${kept.join(", ")}` : "no schedule");
  show("snapshots", ...list(now.snapshots, p => el("li.row", el("span", p.name), el("span.soft", bytes(p.bytes)))));
  show("key-count", ...count(now.keys, now.key_count, "lcfs key list"));
  show("keys", ...list(now.keys, k => key(k, now.time)));
  show("settings", ...list(Object.entries(now.settings), setting));
}

function showCluster(now) {
  // only a leader knows the disks' use and the mounts
  const s = now.status, led = !s.without_leader && s.masters.some(m => m.leader), host = s.masters.find(m => m.id === now.master)?.host;
  s.chunkservers = s.chunkservers.filter(c => c.state !== "left");
  show("master", dotted(`${now.local ? "local volume" : now.master}${host ? ` on ${host}` : ""}`, `updated ${clock(new Date())}`));
  showHealth(now);
  show("facts", ...(led && s.chunkservers.length > 0 ? facts(now) : []));
  showMachines(now, led);
  showLists(now, led);
  $("cluster").hidden = false;
}

let heard; // when the master answered last
let local; // the page shows a local volume

// showTrouble says why the page cannot be updated, gives the remedy, and marks the content as old.
function showTrouble(state, why, remedy = "") {
  document.body.classList.add("old");
  showHeadline(state, why, [remedy, heard && `What you see below is from ${clock(heard)}.`].filter(Boolean));
}

// get returns nothing if there is no answer, or a refusal.
async function get(file) {
  try {
    const r = await fetch(file, { signal: AbortSignal.timeout(15000) });
    if (r.ok) return await r.json();
    const [why, remedy] = (await r.text()).split("\n");
    showTrouble(r.status === 403 ? "" : "NO ANSWER", why, remedy);
  } catch {
    showTrouble("NO ANSWER", "This master does not answer.",
      local ? "This page has ended with the process of its mount. 'lcfs dashboard' prints a new link." :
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
    showCluster(now);
    heard = new Date();
    local = now.local;
    document.body.classList.remove("old");
    const minutes = Date.now() - day > 60000 && await get("day.json");
    if (minutes) showCharts(minutes, now.time), day = Date.now();
  } catch (e) {
    console.error(e);
    showTrouble("", "This page is older than the master.", "Load it again.");
  }
}
