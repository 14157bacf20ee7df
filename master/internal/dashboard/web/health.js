// This module shows the head of the page: the health, its reasons, running work, and an unfinished upgrade.

import { $, about, badge, bytes, clock, el, prose, show, some, whole } from "./text.js";

// sentence begins with a capital, unless a server's name stands there.
const sentence = (text, name) => (name && text.startsWith(name) ? text : text[0].toUpperCase() + text.slice(1)) + ".";

const left = (size, seconds) => (size ? `, ${bytes(size)}` : "") + (seconds ? `, for about ${about(seconds)}` : "");

// hasShards reports whether counting replicas would mislead, as status.Coding.HasShards does. An older leader has no coding.
export const hasShards = ({ coding: c }) => !!c && (c.chunks > 0 || c.left > 0 || c.setting === "on" && !c.counted);

// safety describes a cluster in which no chunk has lost anything.
function safety(s) {
  if (s.chunks.raised > 0) return "No chunk has lost a replica.";
  const spare = (s.chunks.by_wanted_copies?.[0] ?? s.chunks).wanted_copies - 1; // the least
  return hasShards(s) && spare > 0 ? `Every chunk survives the loss of any ${spare > 1 ? `${spare} chunkservers` : "chunkserver"}.` :
    hasShards(s) ? "Every chunk can be read." : "Every chunk has all its replicas.";
}

const uncoded = { young: "newer than coding-after", small: "in small chunks", garbage: "in chunks that are mostly garbage",
  cluster: "for lack of a code" };

// conversion describes the chunks that change their form, and those that stay whole.
function conversion(c) {
  const whole = (c?.uncoded ?? []).filter(u => u.bytes > 0).map(u => `${bytes(u.bytes)} ${uncoded[u.why] ?? `(${u.why})`}`);
  return [
    c?.left > 0 && (c.setting === "on" ? !c.hindrance && `Chunks become ${c.code} shards: ${bytes(c.left)} left.` :
      `Shards become replicas again: ${bytes(c.left)} left.`),
    whole.length > 0 && `Not coded: ${whole.join(", ")}.`,
  ];
}

// work describes the running repair, rebalancing and coding.
function work({ recopies: copies, balance, coding }) {
  const waits = copies.waits ?? []; // an older leader does not say
  const now = copies.left_chunks - waits.reduce((n, w) => n + w.chunks, 0);
  return [
    now > 0 && `New replicas${hasShards({ coding }) ? " or shards" : ""} are being made of ${some(now, "chunk")}${left(copies.left_bytes, copies.seconds_left)}.`,
    ...waits.map(w => `${some(w.chunks, "chunk")} not repaired yet (${w.why}).`),
    balance.moving > 0 && `Chunks move to emptier servers${left(balance.left_bytes, balance.seconds_left)}.`,
    ...conversion(coding),
  ].filter(Boolean);
}

const isNew = s => s.chunkservers.length === 0 && s.chunks.total === 0 && !s.without_leader &&
  s.masters.some(m => m.leader);

// health returns the headline, the sentences below it (remedies and running work), and further hints.
function health({ status: s, local }) {
  if (s.health === "HEALTHY") {
    const headline = s.reasons.some(r => r.calls_for_help) ? "The files are safe, but the cluster needs attention." : "All is well.";
    return [headline, [local ? "This is a local volume." : safety(s), ...work(s)], s.reasons];
  }
  if (isNew(s)) {
    return ["This cluster is new.", ["It needs a chunkserver to keep the bytes of files: 'lcfs token create --role " +
      "chunkserver' on this machine makes a token, and 'lcfs chunkserver --join - --disk DIR', here or elsewhere, " +
      "asks for it."], []];
  }
  // a dead server is a better headline than its consequences, unless the cluster is unavailable
  const cause = s.health !== "UNAVAILABLE" && s.reasons.find(r => r.server && r.health !== "HEALTHY");
  const first = cause || s.reasons[0];
  const host = [...s.masters, ...s.chunkservers].find(x => x.id === first.server)?.host;
  const named = `${first.what} ${first.remedy}`.split(/[ ,;]/).some((word, i, all) => word === host && ["machine", "on"].includes(all[i - 1]));
  const below = [sentence(first.remedy), host && !named && `The machine of ${first.server} is ${host}.`, unknown(s), ...work(s)];
  return [sentence(first.what, first.server), below.filter(Boolean), s.reasons.filter(r => r !== first)];
}

// unknown says what a master cannot know that has no leader to ask.
function unknown({ without_leader: alone, masters }) {
  if (!alone) return "";
  const why = masters.some(m => m.leader) ? "cannot ask the leader" :
    `has had no leader since ${alone.since ? clock(new Date(alone.since)) : "it started"}`;
  return `The state of chunkservers, replicas and mounts is not known: ${alone.master} ${why}.`;
}

const toneOf = (state, healthy) => ({ "": "quiet", HEALTHY: healthy, DEGRADED: "warn" }[state] ?? "bad");

// showHeadline fills in the first card. A screen reader announces only changes of the headline.
export function showHeadline(state, headline, doing) {
  const tone = toneOf(state, "good");
  document.title = `${headline} – lcfs`;
  $("health").className = `card ${tone}`;
  show("state", state && badge(tone, state));
  show("headline", el("span", ...whole(headline)));
  show("doing", ...doing.map(d => el("p", ...prose(d))));
}

const upgrade = ({ status: { upgrade: u, health }, old_leader: old }) => [
  el("h3", `The upgrade to ${u.version} is not complete`),
  el("p.quiet", `${u.source} runs that version. Install it, and run these commands one at a time`,
    health === "HEALTHY" ? "." : ", once the cluster is healthy."),
  old && el("p", "The leader is too old to tell which other servers and mounts need a restart. Upgrade them first, and the leader last."),
  el("ol", ...u.restarts.map(r => el("li", el("b", r.host || "unknown machine"), ` (${r.names.join(", ")}): `, el("code", ...whole(r.command)))))];

export function showHealth(now) {
  const s = now.status, [headline, doing, others] = health(now);
  showHeadline(isNew(s) ? "" : s.health, headline, doing);
  show("reasons", ...others.map(r =>
    el(`li.${toneOf(r.health, "quiet")}`, sentence(r.what, r.server), el("div.quiet", ...prose(sentence(r.remedy))))));
  show("upgrade", ...(s.upgrade ? upgrade(now) : []));
}
