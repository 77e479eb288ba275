// --- Logs ---------------------------------------------------------------------------------

/**
 * A line in the answer of /v1/logs.
 * @typedef {{time: string, level: string, text: string, queue: string, job: string, id: string, attempt: number, worker: string,
 *   left_out?: number}} LogLine
 */

/** @type {Record<string, string>} */
const levelKinds = {warn: 'warn', error: 'bad'};
const logLines = 200; // more with each click
const mostLogLines = 2000;

/** @param {LogLine} l */
function logRow(l) {
  return el('tr', {}, cell(when(l.time)), cell(badge(l.level, levelKinds[l.level])), cell(clip(l.job)),
    el('td', {title: `attempt ${l.attempt} on ${l.worker}`}, messageLink(l.id, l.queue)),
    el('td', {class: l.left_out ? 'prose line muted' : 'prose line'}, l.text));
}

/**
 * @param {(...nodes: unknown[]) => void} show
 * @param {string} _
 * @param {URLSearchParams} params
 */
async function logsView(show, _, params) {
  if (!may('inspect')) return show(heading('Logs'), empty('Logs need a token with the role inspect or operate.'));
  const filter = Object.fromEntries(['queue', 'job', 'id', 'customer', 'level', 'since'].map((name) => [name, params.get(name) || '']));
  const go = (/** @type {string} */ name, /** @type {string} */ value) => { location.hash = address('#/logs', {...filter, [name]: value}); };
  const chosen = (/** @type {string} */ name) => (/** @type {{target: HTMLInputElement}} */ e) => go(name, e.target.value.trim());
  const pick = (/** @type {string} */ name, /** @type {string} */ label, /** @type {string[]} */ values) => el('label', {}, label,
    el('select', {onchange: chosen(name)}, [...new Set(['', ...values, filter[name]])].map((value) => el('option', {value, selected: value === filter[name]}, value || 'all'))));
  const setSince = (/** @type {{target: HTMLInputElement}} */ e) => {
    if (!e.target.value.startsWith('0')) go('since', fromField(e.target.value)); // not while the year is being typed
  };
  const bar = () => el('div', {key: 'filters', class: 'filters'},
    pick('queue', 'Queue', overview.queues.map((/** @type {{queue: string}} */ s) => s.queue)),
    crowded() ? el('label', {}, 'Job', jobField(filter.job, chosen('job'))) : pick('job', 'Job', overview.handlers.map((/** @type {{job: string}} */ h) => h.job)),
    pick('level', 'Lowest level', ['info', 'warn', 'error']),
    el('label', {}, 'Message', el('input', {type: 'search', placeholder: 'an id, then Enter', value: filter.id, onchange: chosen('id'), autocomplete: 'off'})),
    el('label', {}, 'Since', el('input', {type: 'datetime-local', step: 1, value: filter.since && toField(filter.since), onchange: setSince})));

  let lines = logLines;
  /** @type {{items: LogLine[], more: boolean, silent?: string[], missing?: string[]}} */
  let answer;
  const draw = (/** @type {boolean} */ moving) => show(heading('Logs'), bar(), unanswered(answer.silent), incomplete(answer.missing),
    filter.customer && only(`of ${filter.customer}`, address('#/logs', {...filter, customer: ''})),
    el('p', {key: 'state', class: 'slot muted'}, moving ? 'Newest first, live.' : 'Newest first. The list stands still while you read it.'),
    answer.items.length ? table('Logs', [['Time'], ['Level'], ['Job'], ['Message'], ['Text']], answer.items.map(logRow).reverse(), 'list')
      : empty(Object.values(filter).some(Boolean) ? 'No lines match.' : 'No handler has logged anything yet.'),
    answer.more && el('p', {class: 'muted'}, lines < mostLogLines ? act('Older lines', () => refresh(lines + logLines))
      : ['There are older lines. ', el('code', {}, 'guesthand logs'), ' prints more.']));
  const refresh = async (wanted = lines) => {
    lines = wanted;
    answer = await api(address('/v1/logs', {...filter, lines}), 'GET', undefined);
    draw(true);
  };
  await refresh();
  const live = paced(refresh, 3000);
  return () => (mayMove(document.querySelector('main .wide') || $('footer')) ? live() : draw(false));
}
