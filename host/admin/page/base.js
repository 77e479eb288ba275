'use strict';

// Functions that all views share: elements, formats, requests, and the stream of overviews. Text from messages
// and handlers is always inserted as text, never as HTML.

const $ = (id) => document.getElementById(id);

// --- Elements -----------------------------------------------------------------------------

const listeners = ['onclick', 'onchange', 'oninput', 'onsubmit', 'onpointermove'];

// el creates an element: el('tr', {class: 'bad', key: id, onclick: f}, 'text', child, [children]). It skips
// children that are null or false. fill uses the key to find an element again.
function el(name, attributes, ...children) {
  const e = name === 'svg' || name === 'path' ? document.createElementNS('http://www.w3.org/2000/svg', name) : document.createElement(name);
  for (const [k, v] of Object.entries(attributes || {})) {
    if (k === 'key' || listeners.includes(k)) e[k] = v;
    else if (k === 'style') e.style.cssText = v; // the page's policy forbids the attribute
    else if (v !== false && v != null) e.setAttribute(k, v === true ? '' : v);
  }
  e.append(...children.flat(Infinity).filter((c) => c != null && c !== false && c !== '').map((c) => (typeof c === 'string' ? plain(c) : c)));
  return e;
}

// plain makes characters visible that would change the direction of the text around them, or that have no picture.
const plain = (text) => text.replace(/[\0-\x08\x0b-\x1f\x7f-\x9f\u061c\u200e\u200f\u202a-\u202e\u2066-\u2069]/g, '\u00b7');

// command returns a line to paste into a shell, by the rules of host/internal/base/hint. words is fixed text, and args may be any text.
function command(words, ...args) {
  const quote = (text) => {
    if (/^[\w+.,:/@-]+$/.test(text)) return text;
    if (!/[\p{C}\p{Z}]/u.test(text.replaceAll(' ', ''))) return `'${text.replaceAll("'", "'\\''")}'`;
    const bytes = String.fromCharCode(...new TextEncoder().encode(text));
    return `$'${bytes.replace(/[^\w+.,:/@-]/g, (c) => '\\' + c.charCodeAt(0).toString(8).padStart(3, '0'))}'`;
  };
  return [words, ...(args.some((a) => a.startsWith('-')) ? ['--'] : []), ...args.map(quote)].join(' ');
}

// fill replaces the children of an element, but reuses existing ones. So live updates keep the focus,
// selections, open details, and clicks that have begun.
function fill(parent, fresh) {
  const keys = new Set(fresh.map((f) => f.key));
  const keyed = new Map();
  for (const c of [...parent.childNodes]) {
    if (c.key == null) continue;
    if (keys.has(c.key)) keyed.set(c.key, c);
    else c.remove();
  }
  let at = parent.firstChild;
  for (const f of fresh) {
    const old = f.key != null ? keyed.get(f.key) : at && at.key == null && at.nodeName === f.nodeName ? at : null;
    keyed.delete(f.key);
    if (!old) {
      parent.insertBefore(f, at);
      continue;
    }
    if (old === at) at = at.nextSibling;
    else parent.insertBefore(old, at);
    if (old.nodeType === Node.ELEMENT_NODE) morph(old, f);
    else if (old.data !== f.data) old.data = f.data;
  }
  while (at) {
    const next = at.nextSibling;
    at.remove();
    at = next;
  }
}

// morph gives an element the attributes and children of another one, but keeps what the user did to it.
function morph(old, fresh) {
  if (old.nodeName === 'INPUT' && old.defaultValue !== fresh.defaultValue) old.value = fresh.defaultValue;
  const chosen = fresh.value; // fill may take its options
  for (const {name} of [...old.attributes]) {
    if (!fresh.hasAttribute(name) && name !== 'open' && name !== 'data-busy') old.removeAttribute(name);
  }
  for (const {name, value} of fresh.attributes) {
    if (name === 'open' || old.getAttribute(name) === value) continue;
    if (name === 'style') old.style.cssText = value;
    else old.setAttribute(name, value);
  }
  for (const on of listeners) old[on] = fresh[on];
  fill(old, [...fresh.childNodes]);
  if (old.nodeName === 'SELECT' && old.value !== chosen) old.value = chosen;
  if (old.type === 'checkbox') old.checked = fresh.checked;
}

// table creates a table. Each head is [text, class, explanation]. A narrow screen leaves out the heads, and the columns
// of the class minor. The form list has rows of two lines there, and facts has a label for each cell.
function table(name, heads, rows, form = '') {
  for (const row of rows) {
    [...row.children].forEach((c, i) => {
      const [text, kind = ''] = heads[i];
      if (text && typeof text === 'string') c.dataset.label = text;
      if (kind.includes('minor')) c.classList.add('minor');
    });
  }
  return el('div', {key: name, class: 'wide ' + form}, el('table', {'aria-label': name},
    el('thead', {}, el('tr', {}, heads.map(([text, kind, why]) => (text === '' ? el('td') : el('th', {scope: 'col', class: kind, title: why}, text))))),
    el('tbody', {}, rows)));
}

const count = (n) => n.toLocaleString('en');
const many = (n, word) => count(n) + ' ' + word + (n === 1 ? '' : 's');
const cell = (...c) => el('td', {}, c);
const num = (n) => el('td', {class: n === 0 ? 'number muted' : 'number'}, typeof n === 'number' ? count(n) : n);
const prose = (...c) => el('td', {class: 'prose'}, c);
const muted = (...c) => el('span', {class: 'muted'}, c);
const badge = (word, kind) => el('span', {class: 'badge ' + (kind || '')}, word);
const empty = (...c) => el('div', {class: 'empty'}, c);
const heading = (text, ...more) => el('div', {key: 'heading ' + text, class: 'row'}, el('h2', {}, text), more);
const firstLine = (s) => s.split('\n', 1)[0].replace(/^(.{200}).+/u, '$1\u2026');
const clip = (name) => name.replace(/^(.{36}).+/su, '$1\u2026');
const pre = (text) => el('pre', {tabindex: 0}, text.replaceAll('\r\n', '\n')); // the keyboard can scroll it
const fold = (title, ...c) => el('details', {}, el('summary', {}, title), c);
const fact = (name, ...value) => el('div', {}, el('dt', {}, name), el('dd', {}, value));
const version = (digest) => el('span', {class: 'mono', title: digest}, digest.slice(0, 12));
const link = (text, href) => el('a', {key: text, class: 'button', href}, text);
const unanswered = (silent) => silent?.length > 0 && el('p', {class: 'warn'}, `No answer from ${silent.join(', ')}, so something may be missing here.`);
const incomplete = (missing) => missing?.map((text) => el('p', {class: 'warn'}, `${text[0].toUpperCase()}${text.slice(1)}.`));

// address returns a path with the parameters that have a value.
function address(path, params) {
  const query = String(new URLSearchParams(Object.entries(params).filter(([, v]) => v)));
  return query ? `${path}?${query}` : path;
}

// kinds are the colours of outcomes, settlements and states.
const kinds = {success: 'good', succeeded: 'good',
  retry: 'warn', 'retry-after': 'warn', delay: 'warn', pause: 'warn', interrupted: 'warn', waiting: 'warn', running: 'good',
  permanent: 'bad', reject: 'bad', stalled: 'bad', 'lease-lost': 'bad', dead: 'bad', rejected: 'bad', failed: 'bad'};

// --- Times --------------------------------------------------------------------------------

let skew = 0; // the host's clock minus this one, in ms
const now = () => Date.now() + skew;
const known = (t) => t && !t.startsWith('0001');
let timeOfDay, dayAndTime, day, utc;

// setZone shows all times in UTC, or in the local time for "".
function setZone(zone) {
  localStorage.setItem('guesthand-zone', zone);
  utc = Boolean(zone);
  const format = (options) => new Intl.DateTimeFormat('en-GB', {...options, timeZone: zone || undefined});
  [timeOfDay, dayAndTime, day] = [format({timeStyle: 'medium'}), format({day: 'numeric', month: 'short', hour: '2-digit', minute: '2-digit', second: '2-digit'}), format({dateStyle: 'short'})];
  fill($('zone'), [document.createTextNode(zone || 'Local time')]);
  $('zone').onclick = () => { setZone(zone ? '' : 'UTC'); route(); };
}
setZone(localStorage.getItem('guesthand-zone') || '');

// when shows a time, with the date if it is not today. The tooltip has the full time, as in the logs.
function when(t) {
  if (!known(t)) return '';
  const d = new Date(t);
  const today = day.format(d) === day.format(now());
  return el('time', {datetime: t, title: t}, (today ? timeOfDay : dayAndTime).format(d));
}

// toField and fromField convert between a time and the value of an input, which is in the chosen zone.
const toField = (t) => new Date(new Date(t) - (utc ? 0 : new Date(t).getTimezoneOffset() * 60000)).toISOString().slice(0, 19);
const fromField = (v) => v && new Date(v + (utc ? 'Z' : '')).toISOString();

function length(ms) {
  if (ms < 1) return '<1 ms';
  if (ms < 1000) return Math.round(ms) + ' ms';
  if (ms < 10000) return (ms / 1000).toFixed(1) + ' s';
  if (ms < 120000) return Math.round(ms / 1000) + ' s';
  if (ms < 7200000) return Math.round(ms / 60000) + ' min';
  if (ms < 172800000) return (ms / 3600000).toFixed(1) + ' h';
  return Math.round(ms / 86400000) + ' days';
}

const roughly = (ms) => (ms < 1 ? '' : '\u2248 ') + length(ms); // the history keeps run times only to within 40 %
const age = (t) => (known(t) ? length(Math.max(1000, now() - new Date(t))) : '');
const took = (r) => (r.started ? length(new Date(r.finished) - new Date(r.started)) : '');
const bytes = (n) => (n < 1 << 20 ? Math.ceil(n / 1024) + ' KiB' : +(n / (1 << 20)).toFixed(1) + ' MiB');

// --- The API ------------------------------------------------------------------------------

const q = encodeURIComponent;
let token = sessionStorage.getItem('guesthand-token') || '';

function ask(path, options) {
  return fetch(path, {cache: 'no-store', ...options, headers: token ? {Authorization: 'Bearer ' + token} : {}});
}

// named returns a path in which name takes the place of {key}. Browsers remove . and .. from a path, so these go into the query.
function named(path, key, name, params = {}) {
  const dots = name === '.' || name === '..';
  return address(path.replace(`{${key}}`, () => (dots ? '-' : q(name))), {...params, [key]: dots && name});
}

async function api(path, method = 'GET', body) {
  const sent = token;
  const res = await ask(path, {method, body: typeof body === 'object' && !(body instanceof FormData) ? JSON.stringify(body) : body});
  if (res.status === 401) {
    await askToken(sent);
    return api(path, method, body);
  }
  const answer = await res.json().catch(() => ({}));
  if (res.ok) return answer;
  const {code, text} = answer.error || {text: `the host answered ${res.status} ${res.statusText}`};
  throw Object.assign(new Error(text), {code});
}

let asking = null;

// askToken asks for the token once, even if several requests were refused.
function askToken(refused, why = 'This token is wrong.') {
  if (refused !== token) return null;
  $('token-wrong').hidden = !refused;
  $('token-wrong').textContent = why;
  asking = asking || new Promise((done) => {
    $('token').addEventListener('close', () => {
      token = $('token-value').value;
      sessionStorage.setItem('guesthand-token', token);
      asking = null;
      done();
    }, {once: true});
    $('token').showModal();
  });
  return asking;
}

// --- The stream ---------------------------------------------------------------------------

/** @type {any} */
let overview = null; // the latest one
let heard = 0; // when it arrived, by this clock
let tick = null; // called for each overview, set by the open view
let started; // called for the first overview
const start = new Promise((done) => { started = done; });
const silence = 10000; // ms without an overview until the host counts as away

// visible waits until the page is visible, because a hidden page should not cost the host anything.
const visible = () => new Promise((done) => { if (document.hidden) document.addEventListener('visibilitychange', done, {once: true}); else done(); });

// follow reads the stream of overviews forever. It does not use EventSource, which cannot send a token.
async function follow() {
  for (let wait = 500; ; wait = Math.min(2 * wait, 5000)) {
    await visible();
    const quit = new AbortController();
    heard = Date.now();
    const watch = setInterval(() => { if (document.hidden || Date.now() - heard > silence) quit.abort(); }, 1000);
    let why = 'The host does not answer';
    try {
      const sent = token;
      const res = await ask('/v1/live?limit=200', {signal: quit.signal});
      if (res.status === 401 || res.status === 403) {
        await askToken(sent, res.status === 403 ? (await res.json()).error.text : undefined);
        wait = 1;
        continue;
      }
      if (!res.ok) {
        why = 'The host refused to send updates: ' + (await res.json()).error.text;
        throw new Error(why);
      }
      await learnRights();
      const reader = res.body.pipeThrough(new TextDecoderStream()).getReader();
      for (let rest = ''; ;) {
        const {value, done} = await reader.read();
        if (done) break;
        const events = (rest + value).split('\n\n');
        rest = events.pop();
        for (const e of events) hear(JSON.parse(e.slice(e.indexOf('data: ') + 6)));
        wait = 500;
      }
    } catch (err) {
      console.debug(err);
    } finally {
      clearInterval(watch);
    }
    if (document.hidden) continue;
    state('bad', 'No answer', [`${why}; trying again.` + (overview ? ` What you see is from ${timeOfDay.format(new Date(overview.now))}.` : '')]);
    await new Promise((done) => setTimeout(done, wait));
  }
}

// state shows the state of the host in a word, and the reasons below it.
function state(kind, word, reasons) {
  $('status').className = kind;
  fill($('status'), [el('span', {class: 'dot'}), document.createTextNode(word)]);
  $('reasons').hidden = !reasons.length;
  fill($('reasons'), reasons.map((r) => el('p', {}, r)));
}

function hear(o) {
  overview = o;
  heard = Date.now();
  skew = new Date(o.now) - heard;
  if (o.problem_count) state('bad', many(o.problem_count, 'problem'), []);
  else if (o.unready.length) state('bad', 'Not ready', o.unready);
  else state('good', 'No problems', []);
  drawPending();
  const own = (s) => sum(o.problems.filter((p) => p.kind === 'dead' && p.queue === s.queue).map((p) => p.count));
  const dead = sum(o.queues.map((s) => (may('read', s.queue) ? s.dead : own(s))));
  fill($('dead-count'), dead ? [document.createTextNode(count(dead))] : []);
  $('footer').textContent = `guesthand ${o.version} on ${o.worker}, up ${age(o.started)}. Times are in ${timeOfDay.resolvedOptions().timeZone}.` +
    (o.ledger_dropped ? ` The ledger could not keep up, so ${count(o.ledger_dropped)} runs are missing from it.` : '');
  started();
  if (tick) tick();
}

const queueCounts = () => overview.queues;

const sum = (counts) => Object.values(counts).reduce((a, b) => a + b, 0);

// crowded says whether the overview lacks some handlers. It then has the ones with errors, canaries and the latest failures.
const crowded = () => overview.total > overview.handlers.length;

// jobField is a field for the name of a job, where a list of all would be too long.
const jobField = (value, onchange) => el('input', {type: 'search', 'aria-label': 'Job', placeholder: 'all jobs', value, onchange, autocomplete: 'off'});

// finder returns the search and the links to other pages for a list at a path. page has its total, and its next if there is one.
function finder(path, params, page) {
  const search = params.get('search') || '';
  const find = (e) => { e.preventDefault(); location.hash = address(path, {search: e.target.elements.search.value.trim()}); };
  return el('div', {key: 'finder', class: 'filters'},
    el('form', {onsubmit: find}, el('label', {}, 'Search', el('input', {name: 'search', type: 'search', placeholder: 'a part of a name, then Enter', value: search, autocomplete: 'off'}))),
    muted(many(page.total, 'handler')), params.get('after') && link('First page', address(path, {search})), page.next && link('Next page', address(path, {search, after: page.next})));
}

// pageAt returns the address of the page that the parameters of a view select.
const pageAt = (path, params) => address(path, {search: params.get('search'), after: params.get('after'), limit: 100});

// ended changes whenever a run has ended on any host.
const ended = () => sum(overview.queues.map((s) => s.ended));

// paced limits how often a request is repeated, so that an open page costs the hosts little: after each answer it waits
// 200 times as long as they needed, but no longer than most.
function paced(question, most = 10000) {
  let next = 0;
  return async () => {
    if (Date.now() < next) return;
    next = Infinity; // until there is an answer
    const began = Date.now();
    try { await question(); } finally { next = Date.now() + Math.min(most, 200 * (Date.now() - began)); }
  };
}

// --- Actions ------------------------------------------------------------------------------

let fading;

// note shows the result of an action. Errors stay until the user closes them.
function note(text, kind) {
  clearTimeout(fading);
  $('note').className = kind || '';
  $('note-text').textContent = plain(text);
  $('note').hidden = !text;
  if (!kind) fading = setTimeout(() => { $('note').hidden = true; }, 6000);
}

// act creates a button that runs an action and shows its error. While the action runs, further clicks do
// nothing. It has a key, so that a live update cannot turn the button with the focus into another one.
function act(label, action, kind) {
  return el('button', {key: label.replace(/ [\d,]+/, ''), type: 'button', class: kind, onclick: async (e) => {
    const b = e.currentTarget;
    if ('busy' in b.dataset || b.closest('[data-outdated]')) return;
    b.dataset.busy = '';
    try { await action(); } catch (err) { note(`${label}: ${err.message}`, 'bad'); } finally { delete b.dataset.busy; }
  }}, label);
}

// copy creates a button that copies a text. Browsers have a clipboard only on secure pages, so there is a second way.
const copy = (label, text) => act(label, async () => {
  if (navigator.clipboard) await navigator.clipboard.writeText(text);
  else {
    const area = el('textarea', {});
    area.value = text;
    document.body.append(area);
    area.select();
    document.execCommand('copy');
    area.remove();
  }
  note('Copied.');
});

// sure asks for a confirmation, and returns null if the answer is no. Each choice is [value, text], and about names them.
// With a label, it also asks for a text.
function sure(title, what, yes, kind = 'strong', choices = [], label = '', about = 'How long') {
  const d = $('confirm');
  $('confirm-title').textContent = plain(title);
  $('confirm-text').textContent = plain(what);
  $('confirm-yes').textContent = yes;
  $('confirm-yes').className = kind;
  $('confirm-choice').hidden = !choices.length;
  $('confirm-about').textContent = about;
  $('confirm-value').replaceChildren(...choices.map(([value, text]) => el('option', {value}, text)));
  $('confirm-input').hidden = !label;
  $('confirm-label').textContent = label;
  $('confirm-typed').value = '';
  d.returnValue = 'no';
  d.showModal();
  return new Promise((done) => d.addEventListener('close', () => done(d.returnValue === 'yes' ? {value: $('confirm-value').value, typed: $('confirm-typed').value} : null), {once: true}));
}
