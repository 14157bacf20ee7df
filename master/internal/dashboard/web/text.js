// This module makes elements, and writes numbers and times. It inserts all text as text, never as HTML.

export const $ = id => document.getElementById(id);

// el makes an element; classes may follow its name after dots.
export function el(name, ...content) {
  const [tag, ...styles] = name.split(".");
  const e = document.createElement(tag);
  e.classList.add(...styles.filter(Boolean));
  e.append(...content.filter(Boolean));
  return e;
}

// show replaces the content of an element. An unchanged child stays, and so keeps its selection.
export function show(id, ...content) {
  const parent = $(id), old = [...parent.childNodes], next = [...el("div", ...content).childNodes];
  next.forEach((node, i) => {
    if (!old[i]) parent.append(node);
    else if (!old[i].isEqualNode(node)) old[i].replaceWith(node);
  });
  old.slice(next.length).forEach(node => node.remove());
}

export const number = n => n.toLocaleString("en");
export const some = (n, what) => `${number(n)} ${what}${n === 1 ? "" : "s"}`;
export const replicas = n => (n === 1 ? "one replica" : `${n} replicas`);
export const version = process => process.version && `lcfs ${process.version}`;
export const dotted = (...parts) => parts.filter(Boolean).join(" · ");
export const compareNames = new Intl.Collator("en", { numeric: true }).compare;
export const clock = new Intl.DateTimeFormat("en", { hour: "2-digit", minute: "2-digit", hourCycle: "h23" }).format;

function scaled(n, step, units) {
  let unit = 0;
  for (; n >= 999.5 && unit < units.length - 1; unit++) n /= step;
  return `${Number(n.toFixed(n < 10 ? 2 : n < 100 ? 1 : 0))}${units[unit]}`;
}
export const bytes = n => scaled(n, 1024, [" B", " KiB", " MiB", " GiB", " TiB", " PiB"]);
export const byteRate = n => `${bytes(n)}/s`;
export const rate = n => scaled(n, 1000, ["/s", "k/s", "M/s"]);
export const duration = ns => scaled(ns, 1000, [" ns", " µs", " ms", " s"]);

// about writes a number of seconds roughly.
export const about = s => (s < 5400 ? `${Math.max(1, Math.round(s / 60))}m` :
  s < 172800 ? `${Math.round(s / 3600)}h` : `${Math.round(s / 86400)}d`);

export function age(at, now) {
  const seconds = (new Date(now) - new Date(at)) / 1000;
  return seconds < 45 ? "just now" : `${about(seconds)} ago`;
}

export function time(at) {
  const t = new Date(at), today = t.toDateString() === new Date().toDateString();
  const e = el("time", today ? "" : t.toLocaleDateString("en", { day: "numeric", month: "short" }) + " ", clock(t));
  e.dateTime = t.toISOString();
  e.title = t.toLocaleString();
  return e;
}

// whole keeps names with hyphens in one line, and prose shows 'commands' as such.
export const whole = text => text.split(/(\S*-\S*)/).map((part, i) => (i % 2 ? el("span.word", part) : part));
export const prose = text => text.split(/\B'([^']+)'\B/).map((part, i) => (i % 2 ? el("code", ...whole(part)) : part));

// A tone is "good", "warn", "bad", "info" or "quiet".
export const badge = (tone, text) => el(`span.badge.${tone}`, text);
export const restartBadge = process => process.needs_restart && badge("info", "needs a restart");

export function bar(used, capacity, tone = used > 0.9 * capacity ? "warn" : "info") {
  const part = el("i");
  part.style.width = `${(100 * used / capacity).toFixed(1)}%`;
  return el(`div.bar.${tone}`, part);
}
