"use strict";
// Polls view.json and renders it. Text from the server is always inserted as text, never as markup.
// Polling, unlike a stream, follows a service address through a failover and is not buffered by proxies.

const PAUSE = 1000;
const PAUSE_HIDDEN = 5000;
const TIMEOUT = 4000;
// The view counts as stale after two missed responses.
const STALE = 3000;
// A longer message folds after the line of program output in which it passes FOLD_AFTER characters.
const FOLD_FROM = 280;
const FOLD_AFTER = 180;
const SIGNS = { fine: "✓", degraded: "!", down: "✕", unknown: "?" };
// Matches shell commands, to highlight them. An argument may be quoted or contain colons, but excludes trailing punctuation.
const COMMAND = /\b((?:systemctl [a-z]+(?: --now)?|systole (?:cleanup|maintenance|why|witness)) (?:'[^']*'|"[^"]*"|[^\s,;()`]*[^\s,;:().`])|systemctl list-jobs|systole [a-z]+(?: rotate)?(?: --[a-z-]+)*)/;

const at = (id) => document.getElementById(id);
let last = null;
let answered = Date.now();
let refused = false;
let chosenDate = null;
let wake = () => {};

// make("p quiet", ...) is a <p class="quiet">.
function make(kind, ...children) {
  const [tag, ...classes] = kind.split(" ");
  const made = document.createElement(tag);
  made.className = classes.join(" ");
  made.append(...children.filter(Boolean));
  return made;
}

function toned(tone, element) {
  element.dataset.tone = tone;
  return element;
}

// Updates only the nodes that differ, to preserve the selection, open lists and a screen reader's position.
function patch(parent, ...children) {
  const same = (old, fresh) => ["nodeName", "className", "href"].every((key) => old[key] === fresh[key]);
  const wanted = [...make("div", ...children).childNodes];
  wanted.forEach((fresh, index) => {
    const old = parent.childNodes[index];
    if (!old) parent.append(fresh);
    else if (old.isEqualNode(fresh)) return;
    else if (!same(old, fresh)) old.replaceWith(fresh);
    else if (old.nodeType === Node.TEXT_NODE) old.data = fresh.data;
    else {
      for (const { name, value } of fresh.attributes) old.setAttribute(name, value);
      patch(old, ...fresh.childNodes);
    }
  });
  while (parent.childNodes.length > wanted.length) parent.lastChild.remove();
}

// Wraps commands, and words in backticks, in <code>, so that one tap selects them.
const commands = (text) => text.split(COMMAND).map((part, index) => (index % 2 ? make("code", part) : part));
const sentence = (text) => text.split(/`([^`]+)`/).flatMap((part, index) => (index % 2 ? make("code", part) : commands(part)));
const link = (href, text) => Object.assign(make("a", text), { href });

// Shows the first rows and collapses the rest.
function list(rows, first, more = (count) => `${count} more`) {
  const rest = rows.length > first + 1 ? rows.splice(first) : [];
  const folded = rest.length && make("details", make("summary", more(rest.length)), make("ul", ...rest));
  return rows.length && make("div card", make("ul", ...rows), folded);
}

// An empty section keeps its place, so that those below it stay the same elements.
const section = (title, content) => make("section", content && make("h2", title), content);

// An error begins with its cause, so only later lines fold. The command that fixes it stays in sight.
function message(text) {
  const cut = text.length > FOLD_FROM ? text.indexOf(" | ", FOLD_AFTER) : -1;
  if (cut < 0) return sentence(text);
  const rest = text.slice(cut + 3);
  const command = rest.match(COMMAND);
  const fix = command && make("p", "After the repair: ", make("code", command[0]));
  return [...sentence(text.slice(0, cut)), make("details fold", make("summary", "Rest of the error"), rest), fix];
}

const trouble = (one) => toned(one.tone, make("li trouble", ...message(one.text)));
const standing = (kind, tag, one) =>
  toned(one.tone, make(kind, make("b", one.name), make(`${tag} state`, one.state), make("p quiet", one.note)));
const happened = (one) => make("li event", make("span quiet", make("p", one.time), make("p", one.node)), make("p", ...sentence(one.text)));

function group(one) {
  const row = standing("li group", "span", one);
  if (one.parts?.length) row.append(make("ul parts", ...one.parts.map((part) => standing("li group", "span", part))));
  return row;
}

// Draws one bar for each day. Choosing a day narrows the list of incidents to it.
function uptime({ percent, downtime, days, incidents }) {
  const chosen = days.find((day) => day.date === chosenDate);
  const bar = (day) =>
    toned(day.tone, Object.assign(make("button"), { value: day.date, title: day.text, ariaPressed: String(day === chosen) }));
  const row = (one) => toned(one.tone, make("li trouble", make("p", one.text), make("p quiet", one.when)));
  const shown = incidents.filter((one) => !chosen || (one.first_date <= chosen.date && chosen.date <= one.last_date));
  const chart = make(
    "div card node",
    make("p group", make("b", percent), make("span quiet", chosen?.text ?? downtime)),
    make("div days", ...days.map(bar)),
    make("p group quiet", make("span", days[0].date), make("span", "today")),
  );
  return make("div nodes", chart, list(shown.map(row), 3, (count) => `${count} earlier`));
}

at("view").addEventListener("click", ({ target }) => {
  if (!target.matches(".days button")) return;
  chosenDate = target.value === chosenDate ? null : target.value;
  sections(last);
});

// Draws a pair with its links in between and its witness below. With more nodes, each box lists its own links.
function nodes(all) {
  const box = (one) => standing("div node card", "p", one);
  const links = (one) => one.links.length && make("ul links", ...one.links.map((it) => toned(it.tone, make("li", it.text))));
  const linked = (one) => make("div card", standing("div node", "p", one), links(one));
  const [first, second, ...more] = all;
  if (!second || more.some((one) => !one.witness)) return first && make("div nodes", ...all.map(linked));
  const pair = make("div nodes pair", box(first), links(first) || links(second) || make("div"), box(second));
  return make("div nodes", pair, ...more.map((one) => standing("div node card group", "span", one)));
}

// Screen readers announce changes of the verdict and headline, so times are kept in other elements.
function verdict({ tone, word, headline, why, since }, ...source) {
  toned(tone, at("verdict"));
  patch(at("word"), word);
  patch(at("headline"), headline);
  patch(at("why"), why);
  patch(at("since"), since);
  const useful = (other) => new URL(other.url).host !== location.host && (tone === "unknown" || other.name !== last.node);
  patch(at("source"), ...source, ...(last?.others ?? []).filter(useful).map((other) => link(other.url, `Page of ${other.name}`)));
  const title = `${SIGNS[tone]} ${headline}`;
  if (document.title === title) return;
  document.title = title;
  const fill = getComputedStyle(at("verdict")).backgroundColor;
  const dot = `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 2 2"><circle cx="1" cy="1" r="1" fill="${fill}"/></svg>`;
  at("icon").href = `data:image/svg+xml,${encodeURIComponent(dot)}`;
}

function show(view) {
  last = view;
  document.body.classList.remove("stale");
  verdict(view, view.node && make("span", `Seen from ${view.node} at ${view.time}`));
  sections(view);
}

// After a failover the view may come from a node with an earlier version, which lacks some parts.
function sections(view) {
  const days = view.history.map((day) => section(day.title, list(day.events.map(happened), 6, (count) => `${count} earlier`)));
  const present = make(
    "div",
    section("What to do", list(view.troubles.map(trouble), 2)),
    section("Nodes", view.nodes.length && make("div nodes", nodes(view.nodes), list((view.failover ?? []).map(trouble), 4))),
    section("Services", list(view.groups.map(group), 4)),
  );
  const past = make(
    "div",
    section("Availability", view.uptime && uptime(view.uptime)),
    section("Safeguards", list((view.safeguards ?? []).map((one) => standing("li group", "span", one)), 4)),
    make("div", ...days),
    section("Good to know", list(view.remarks.map((text) => make("li quiet", ...sentence(text))), 3)),
  );
  patch(at("view"), present, past);
}

function stale() {
  document.body.classList.add("stale");
  const since = last && `Showing the last known status, from ${last.time}. Retrying.`;
  if (!refused) return verdict({ tone: "unknown", word: "Unknown", headline: `No answer from ${location.hostname}`, since });
  const cure = "Both nodes need the same webtoken file.";
  verdict({ tone: "unknown", word: "Unknown", headline: "The access token was rejected", since: cure }, link("./", "Enter the token"));
}

async function follow() {
  let overdue = setTimeout(stale, STALE);
  for (;;) {
    const pause = document.hidden ? PAUSE_HIDDEN : PAUSE;
    const abort = new AbortController();
    setTimeout(() => abort.abort(), TIMEOUT);
    // Measured from the request, because browsers let a hidden page poll only once a minute.
    overdue ??= setTimeout(stale, STALE - PAUSE);
    try {
      refused = false;
      const answer = await fetch("view.json", { signal: abort.signal });
      refused = answer.status === 403;
      show(await answer.json());
      answered = Date.now();
      clearTimeout(overdue);
      overdue = null;
    } catch {
      if (refused || document.body.classList.contains("stale")) stale();
    }
    await new Promise((resolve) => setTimeout((wake = resolve), pause));
  }
}

// A page that was suspended, as on a locked phone, must not present an old status as current.
document.addEventListener("visibilitychange", () => {
  if (Date.now() - answered > PAUSE_HIDDEN + STALE) stale();
  wake();
});
follow();
