// --- A message's payload and relatives ------------------------------------------------------

/**
 * Parts of the answer of /v1/messages/ID.
 * @typedef {{id: string, queue?: string, job?: string, duplicate?: boolean}} MessageLink
 * @typedef {{parent?: MessageLink, resent_from?: MessageLink, merged_into?: MessageLink, cohort?: string, closes?: string,
 *   follow_ups?: MessageLink[], opened?: string[], more?: number}} RunLinks
 * @typedef {{payload?: string, payload_base64?: string, size?: number, whole?: boolean, headers?: Record<string, string[]>,
 *   withheld?: string[]}} KeptMessage
 * @typedef {{queue: string, job: string, name?: string, outcome: string, settlement: string, tree?: string, awaits?: string,
 *   links?: RunLinks, message?: KeptMessage}} StoryRun
 * @typedef {{id: string, state: string, merged_into?: string, now?: {queue: string}, runs: StoryRun[], dead: KeptMessage[], message?: KeptMessage}} Story
 * @typedef {MessageLink & {relation: string, isCohort?: boolean}} Relative
 */

const maxLookups = 10; // relatives that get their latest run; each is a question to all hosts. The tree has the state of the others
const maxIndent = 20; // deeper levels would make a short payload huge

/**
 * indented indents JSON, and returns other text as it is. It copies the tokens, because JavaScript would round long numbers.
 * @param {string} text
 */
function indented(text) {
  try { JSON.parse(text); } catch { return text; }
  let depth = 0;
  const newLine = () => '\n' + '  '.repeat(Math.min(depth, maxIndent));
  return text.replace(/"[^"\\]*(?:\\.[^"\\]*)*"|[[{]\s*[\]}]|[[\]{},:]|\s+/g, (part) => {
    if (part === '[' || part === '{') depth++;
    if (part === ']' || part === '}') depth--;
    if (['[', '{', ','].includes(part)) return part + newLine();
    if ([']', '}'].includes(part)) return newLine() + part;
    return part === ':' ? ': ' : part.trim();
  });
}

/** @param {KeptMessage} m */
const payloadText = (m) => (m.payload_base64 ? 'base64 ' + m.payload_base64 : indented(m.payload || '') || '(empty)');

/** @param {KeptMessage} m */
const headersText = (m) => Object.entries(m.headers || {}).flatMap(([name, all]) => all.map((value) => `${name}: ${value}`)).join('\n');

/** @param {KeptMessage} m */
function sizeText(m) {
  const size = many(m.size || 0, 'byte');
  if (m.whole) return size + '.';
  const kept = m.payload_base64 ? atob(m.payload_base64).length : new TextEncoder().encode(m.payload).length;
  return `${size}, of which ${count(kept)} are here. It is cut off, or secrets or redacted fields are masked.`;
}

/**
 * payloadPanel shows the payload and the headers of a message, or says why it cannot. A dead letter shows its own.
 * @param {Story} f
 */
function payloadPanel(f) {
  if (f.dead.length || f.state === 'unknown') return false;
  const run = f.runs.find((r) => r.message);
  const m = f.message || run?.message;
  const panel = (/** @type {unknown[]} */ ...parts) => el('section', {key: 'payload', class: 'panel'}, el('h2', {}, 'Payload'), parts);
  if (!may('inspect')) return panel(el('p', {}, muted('Only the roles inspect and operate see it.')));
  if (!m && !f.runs.length) return panel(el('p', {}, muted('It is not known before the first run has ended, or its handler has hide_payload.')));
  if (!m) {
    return panel(el('p', {}, muted('It was not kept. Runs keep it with ', el('code', {}, 'payloads = "4KiB"'), ' under ', el('code', {}, '[ledger]'),
      ', unless their handler has ', el('code', {}, 'hide_payload'), '.')));
  }
  const maySendAgain = run && may('send', run.queue, run.name || run.job);
  return panel(m.size != null && el('p', {}, muted(sizeText(m))), pre(payloadText(m)), headersText(m) && fold('Headers', pre(headersText(m))),
    m.withheld && el('p', {}, muted('Headers that were not kept: ', m.withheld.join(', '))),
    el('p', {class: 'actions'}, maySendAgain && link('Send again', address('#/send', {rerun: f.id, queue: run.queue})),
      m.payload && copy('Copy payload', m.payload)));
}

/**
 * linksInHeaders returns the links of a message that no run has recorded.
 * @param {KeptMessage | undefined} m
 * @returns {RunLinks}
 */
function linksInHeaders(m) {
  const value = (/** @type {string} */ name) => m?.headers?.['Guesthand-' + name]?.[0] || '';
  return {parent: {id: value('Parent')}, resent_from: {id: value('Resent-From')}, cohort: value('Cohort')};
}

/**
 * relativesOf returns the other messages and the cohorts that a message's runs name, each once.
 * @param {Story} f
 */
function relativesOf(f) {
  /** @type {Map<string, Relative>} */
  const all = new Map();
  const add = (/** @type {string} */ relation, /** @type {Partial<MessageLink> | undefined} */ l, isCohort = false) => {
    if (l?.id) all.set(relation + ' ' + l.id, {...l, id: l.id, relation, isCohort});
  };
  add('Merged into', {id: f.merged_into});
  const recorded = f.runs.toReversed().flatMap((r) => r.links || []);
  for (const l of recorded.length ? recorded : [linksInHeaders(f.message || f.dead[0])]) {
    add('Parent', l.parent);
    add('Copy of', l.resent_from);
    add('Merged into', l.merged_into);
    add('Cohort', {id: l.cohort}, true);
    add('Closes cohort', {id: l.closes}, true);
    for (const id of l.opened || []) add('Opened cohort', {id}, true);
    for (const sent of l.follow_ups || []) add('Follow-up', sent);
  }
  return all;
}

/**
 * lookUpRelatives returns the latest run of the first relatives, by their keys; null if a message has none. If several queues
 * have an id, it prefers the one that has sent this message.
 * @param {Story} f
 * @returns {Promise<Map<string, StoryRun | null>>}
 */
async function lookUpRelatives(f) {
  const first = [...relativesOf(f)].filter(([, r]) => !r.isCohort).slice(0, maxLookups);
  const latest = new Map();
  for (const [key, r] of first) {
    /** @type {{items: StoryRun[]}} */
    const {items} = await api(address('/v1/runs', {id: r.id, queue: r.queue, limit: maxLookups}), 'GET', undefined);
    const sender = items.find((run) => run.links?.follow_ups?.some((sent) => sent.id === f.id));
    latest.set(key, items.find((run) => !sender || run.queue === sender.queue) || null);
  }
  return latest;
}

/**
 * @param {string} key
 * @param {Relative} r
 * @param {StoryRun | null | undefined} run undefined if it was not looked up
 * @param {Tree | null} tree
 */
function relativeRow(key, r, run, tree) {
  if (r.isCohort) return el('tr', {key}, cell(r.relation), cell(el('a', {class: 'mono', href: '#/cohorts/' + q(r.id)}, clip(r.id))), cell(), cell());
  const queue = run?.queue || r.queue;
  const job = run?.name || run?.job || r.job;
  const state = tree?.follow_ups.find((m) => m.id === r.id)?.state;
  const [word, kind] = run ? verdict(run) : [state, state && stateKinds[state]];
  return el('tr', {key}, cell(r.relation), cell(messageLink(r.id, queue)), cell(job && `${clip(job)} on ${queue}`),
    cell(run === null ? muted('no run is known') : word ? badge(word, kind) : muted('not looked up'), r.duplicate && muted(' its key was a duplicate')));
}

/**
 * @param {Story} f
 * @param {Map<string, StoryRun | null>} latest
 * @param {Tree | null} tree
 */
function relativesPanel(f, latest, tree) {
  const rows = [...relativesOf(f)].map(([key, r]) => relativeRow(key, r, latest.get(key), tree));
  const more = sum(f.runs.map((r) => r.links?.more || 0));
  return [rows.length > 0 && [heading('Related'), table('Related', [['Relation'], ['Id'], ['Job'], ['Latest run']], rows, 'list')],
    more > 0 && el('p', {class: 'muted'}, `Its runs have sent ${count(more)} more, which the ledger has only counted.`)];
}
