// This module shows a card for each machine, with its servers.

import { $, badge, bar, bytes, dotted, el, number, restartBadge, show, some, version } from "./text.js";

const tones = ["bad", "warn", "good", "quiet"]; // in the order of the cards
const folded = 12; // machines, until the user asks for all

const witnesses = u => [u.servers && some(u.servers, "server"), u.mounts && some(u.mounts, "mount")].filter(Boolean).join(" and ");

// describeMaster and describeChunkserver add a tone, a word for the state, and further lines to a server.
function describeMaster(m, led) {
  const away = m.unreachable ? "unreachable" : m.stalled ? "stalled" : led ? "dead" : "no answer";
  const word = !m.alive ? away : m.leader ? "leads" : m.votes ? (led ? "follows" : "runs") :
    m.awaits_third ? "waits for a third master" : "does not vote yet";
  return { ...m, tone: m.alive ? "good" : "bad", word, space: m.alive && m.disk_size > 0 && `${bytes(m.disk_free)} free`, lines: [] };
}

function describeChunkserver(c, led) {
  const known = led && c.capacity > 0 && c.state !== "dead", use = known ? `${Math.round(100 * c.used / c.capacity)} %` : "runs";
  const [tone, word] = {
    alive: c.unreached ? ["bad", "unreachable"] : c.full ? ["warn", "full"] :
      c.failed_disks > 0 ? ["warn", some(c.failed_disks, "failed disk")] : ["good", use],
    suspect: ["bad", "no answer"], draining: ["warn", "draining"], unknown: ["quiet", "unknown"],
  }[c.state] ?? ["bad", c.state];
  return { ...c, tone, word, space: known && `${bytes(c.used)} of ${bytes(c.capacity)}`, lines: [
    c.unreached && el("div.bad", `port ${c.unreached.port} is not reached by ${witnesses(c.unreached)}`),
    ...(c.sick_disks ?? []).map(d => el("div.warn", `${d.dir}: ${d.why}`)),
    known && bar(c.used, c.capacity)] };
}

function describeMachine({ name, down, servers: ids }, byID) {
  const servers = ids.map(id => byID.get(id)), has = tone => servers.some(s => s.tone === tone);
  const [tone, word] = down ? ["bad", "down"] :
    has("bad") || servers.some(s => s.duplicate) ? ["bad", "in trouble"] : has("warn") ? ["warn", "to watch"] :
    has("good") ? ["good", "up"] : ["quiet", "unknown"];
  return { name, down, servers, tone, word, restarts: servers.some(s => s.needs_restart), hasMaster: "votes" in servers[0] };
}

function server(s) {
  const name = el("span", s.id);
  name.title = s.addr;
  return el("div.server", el("div.row", name, el(s.tone !== "good" ? `span.${s.tone}` : s.leader ? "b.info" : "span.quiet", s.word)),
    s.duplicate && el("div.bad", `a duplicate runs on ${dotted(s.duplicate.host, s.duplicate.addr)}`), ...s.lines,
    el("div.row.soft", el("span", s.space), el("span", version(s))), restartBadge(s));
}

function machine({ name, down, servers, tone, word }) {
  const places = new Set(servers.flatMap(s => [s.addr.replace(/^\[|\]?:\d+$/g, ""), s.zone && s.zone !== name && `zone ${s.zone}`]));
  places.delete(name);
  return el(`li.card.${tone === "good" ? "" : tone}`,
    el("div.row", el("div.row", el("h3", name), el("span.soft", dotted(...places))), badge(tone, word)),
    ...(down ? [el("div.server", "None of its servers answers.", el("div.soft", dotted(...servers.map(s => s.id))))] :
      servers.map(server)));
}

let unfolded = false;

// showMachines puts the machines first that need the operator, and then the masters.
export function showMachines(now, led) {
  const s = now.status, servers = [...s.masters.map(m => describeMaster(m, led)), ...s.chunkservers.map(c => describeChunkserver(c, led))];
  const byID = new Map(servers.map(x => [x.id, x])), all = now.machines.map(m => describeMachine(m, byID));
  all.sort((a, b) => tones.indexOf(a.tone) - tones.indexOf(b.tone) || b.restarts - a.restarts || b.hasMaster - a.hasMaster);
  show("machine-count", dotted(...[...new Set(all.map(m => m.word))].map(w => `${number(all.filter(m => m.word === w).length)} ${w}`)));
  show("machines", ...(unfolded ? all : all.slice(0, folded)).map(machine));
  show("more-machines", unfolded ? "Show fewer" : `Show all ${number(all.length)} machines`);
  $("more-machines").hidden = all.length <= folded;
  $("more-machines").onclick = () => {
    unfolded = !unfolded;
    showMachines(now, led);
  };
}
