// --- Runs ---------------------------------------------------------------------------------

const outcomes = ['success', 'retry', 'retry-after', 'delay', 'permanent', 'reject', 'pause', 'interrupted', 'stalled', 'lease-lost', 'cancelled', 'merged'];
const page = 100;
/**
 * shortID returns the end of an id. Ids begin with the time, and a follow-up message has its parent's id with more numbers.
 * @param {string} id
 */
function shortID(id) {
  const at = id.search(/\.(\d|end\b)/), first = at < 0 ? id : id.slice(0, at), rest = id.slice(first.length);
  return (first.length > 12 ? '\u2026' + first.slice(-8) : first) + (rest.length > 16 ? '\u2026' + rest.slice(-15) : rest);
}

const messageLink = (id, queue) => el('a', {class: 'mono', href: address('#/runs/' + q(id), {queue}), title: id}, shortID(id));

const runHeads = [['Finished'], ['Result'], ['Job'], ['Customer'], ['Queue', 'minor'], ['Attempt', 'number minor'],
  ['Took', 'number minor', 'From the start of the run until the broker confirmed its end'], ['Message'], ['Error']];

/**
 * headsOf returns the heads of a list of runs.
 * @param {{match?: string}[]} rows
 * @param {boolean} customers
 */
function headsOf(rows, customers) {
  const heads = runHeads.filter(([text]) => customers || text !== 'Customer');
  return rows.some((r) => r.match) ? [...heads.slice(0, -1), ['Error or match']] : heads;
}

// reasonOf leaves out what the host puts before the error of a last attempt, so that a short line shows the error.
const reasonOf = (text) => firstLine(text.replace(/^(max attempts \(\d+\) exhausted[^:]*: )?((retry(-after)?|permanent): )?/, ''));

// verdict returns what a run has made of its message, with a colour. The commands print the same words.
function verdict(r) {
  if (r.settlement === 'failed') return [`${r.outcome}, not confirmed`, 'bad'];
  if (r.settlement === 'fell-back') return ['fell-back', ''];
  if (r.settlement === 'dead') return ['dead', 'bad'];
  return [{success: 'succeeded', retry: 'retried', 'retry-after': 'retried', reject: 'rejected', delay: 'delayed'}[r.outcome] || r.outcome, kinds[r.outcome]];
}

// skipNote explains a success for which no handler has run.
const skipNote = (r) => r.outcome === 'success' && !r.started && 'skipped: an earlier delivery has done the work';

function runRow(r, customers, filter) {
  const [word, kind] = verdict(r);
  return el('tr', {key: [r.id, r.attempt, r.finished].join()}, cell(when(r.finished)), el('td', {title: 'outcome: ' + r.outcome}, badge(word, kind)),
    cell(clip(r.name || r.job)), customers && cell(customerLink(r.customer, '#/runs', filter)), cell(r.queue), num(r.attempt), num(took(r)), cell(messageLink(r.id, r.queue)), r.match ? el('td', {class: 'mono match'}, r.match) : prose(skipNote(r) || r.summary || reasonOf(r.error)));
}

let pointed = 0; // when the pointer last moved
addEventListener('pointermove', () => { pointed = Date.now(); }, {passive: true});

// mayMove reports whether a list may change on its own. It may not while the user points at it, uses it with
// the keyboard, or has scrolled down.
const mayMove = (list) => !(list.matches(':hover') && Date.now() - pointed < 10000) && !list.contains(document.activeElement) && scrollY < 40;

async function runsView(show, params) {
  const filter = {};
  for (const name of ['queue', 'job', 'outcome', 'end', 'text', 'customer', 'since', 'before']) if (params.get(name)) filter[name] = params.get(name);
  const go = (changes) => { location.hash = address('#/runs', {...filter, ...changes}); };
  const options = (name, values) => [...new Set(values.concat(filter[name] || []))].map((o) => el('option', {value: o, selected: o === filter[name]}, o));
  const pick = (name, label, names) => el('label', {}, label, el('select', {onchange: (e) => go({[name]: e.target.value})}, el('option', {value: ''}, 'all'), options(name, names)));
  const result = () => el('label', {}, 'Result', el('select', {onchange: (e) => go({outcome: '', end: '', [['failed', 'dead'].includes(e.target.value) ? 'end' : 'outcome']: e.target.value})},
    el('option', {value: ''}, 'all'), [['failed', 'all failures'], ['dead', 'became dead letters']].map(([end, text]) => el('option', {value: end, selected: end === filter.end}, text)), options('outcome', outcomes)));
  // find opens the message with this id, or else lists the runs with this text.
  const find = async (e) => {
    e.preventDefault();
    const text = e.target.elements.text.value.trim();
    const found = /^\S+$/.test(text) && await api(named('/v1/messages/{id}', 'id', text)).then((f) => f.state !== 'unknown', () => false);
    if (found) location.hash = '#/runs/' + q(text);
    else go({text});
  };
  const time = (name, label) => el('label', {}, label, el('input', {type: 'datetime-local', step: 1, value: filter[name] && toField(filter[name]),
    onchange: (e) => { if (!e.target.value.startsWith('0')) go({[name]: fromField(e.target.value)}); }})); // not while the year is being typed
  const bar = () => [heading('Runs'), el('div', {class: 'filters'},
    el('form', {onsubmit: find}, el('label', {}, 'Search', el('input', {name: 'text', type: 'search', placeholder: may('inspect') ? 'payload, log, result or id, then Enter' : 'id, key, customer or error, then Enter', value: filter.text, autocomplete: 'off'}))),
    pick('queue', 'Queue', overview.queues.map((x) => x.queue)),
    crowded() ? el('label', {}, 'Job', jobField(filter.job, (e) => go({job: e.target.value.trim()}))) : pick('job', 'Job', overview.handlers.map((h) => h.job)),
    result(), time('since', 'Finished since'), time('before', 'Finished before'))];

  const still = filter.text || filter.end || filter.customer; // such a search may read whole ledgers, so it is not repeated by itself
  let rows = [], silent, missing, more = false, older = false, at = 0;
  const load = async (before) => {
    const answer = await api(address('/v1/runs', {...filter, deep: filter.text && may('inspect'), limit: page, ...(before && {before})}));
    [more, silent, missing] = [answer.items.length === page, answer.silent, answer.missing];
    return answer.items;
  };
  const draw = () => {
    const newer = !filter.before && ended() !== at, customers = rows.some((r) => r.customer);
    show(bar(), unanswered(silent), incomplete(missing), filter.customer ? only(`of ${filter.customer}`, address('#/runs', {...filter, customer: ''})) : customers && runsByCustomer(rows, filter),
      el('p', {class: 'slot muted'}, newer
        ? act('Show newer runs', async () => { scrollTo(0, 0); await refresh(); })
        : filter.before || still ? 'Newest first.' : 'Newest first, live.'),
      rows.length ? table('Runs', headsOf(rows, customers), rows.map((r) => runRow(r, customers, filter)), 'list') : empty(Object.keys(filter).length ? 'No runs match.' : 'There are no runs yet.',
        filter.text && ' There may have been some: runs are kept only for a time, and the search leaves out unfinished messages.'),
      more ? el('p', {}, act('Older runs', async () => {
        const next = await load(rows[rows.length - 1].finished);
        older = true;
        rows = rows.concat(next).slice(-20 * page);
        draw();
      })) : rows.length > 0 && el('p', {class: 'muted'}, 'There are no older runs.'));
  };
  const refresh = async () => {
    const n = ended();
    rows = await load();
    [older, at] = [false, n];
    draw();
  };
  await refresh();
  const live = paced(refresh);
  return () => {
    if (ended() === at || filter.before) return;
    if (!still && !older && mayMove(view.querySelector('.wide') || view)) return live();
    draw();
  };
}

// --- Unfinished ---------------------------------------------------------------------------

// steer returns the buttons for a running or waiting message. They call done after the action.
function steer(w, done) {
  const ask = (what) => api(named(`/v1/queues/${q(w.queue)}/messages/{id}/${what}`, 'id', w.id, exactly(w)), 'POST');
  return [
    w.awaits && w.why !== 'cancelled' && signalButton(w, done),
    may('operate') && !w.awaits && known(w.until) && (w.why === 'delayed' || w.why === 'retry') && act('Run now', async () => {
      await ask('promote');
      note('It will run as soon as a host has a free slot.');
      await done();
    }),
    w.why !== 'cancelled' && (may('operate') || may('send')) && act('Cancel', async () => {
      if (!await sure('Cancel this message?', `It is ${w.id}, of ${whose(w)}. If it is running, it is stopped. It does not run again and does not become a dead letter.`, 'Cancel the message', 'danger')) return;
      const {state} = await ask('cancel');
      note(state === 'cancelled' ? 'Cancelled.' : 'Cancelled. It will end at its next delivery, without a run.');
      await done();
    }, 'danger')];
}

const whys = {signal: ['signal', 'warn', 'Its handler waits for a signal'], running: ['running', 'good', 'A host runs it now'], cancelled: ['cancelled', '', 'It was cancelled, and ends at its next delivery'],
  paused: ['paused', 'bad', 'Its queue or job is paused'], 'no-handler': ['no-handler', 'bad', 'Its job has no working handler'],
  'customer-paused': ['customer-paused', 'bad', 'Its customer is paused'],
  delayed: ['delayed', 'warn', 'Its sender or handler asked for a later time'], retry: ['retry', 'warn', 'Its last run failed or was interrupted'], limit: ['limit', '', 'Others of its group run, and a limit over all hosts allows no more'],
  unique: ['unique', '', 'Other messages with its key are being merged into it'], debounce: ['debounce', '', 'It runs only if no newer message with its key arrives'],
  budget: ['budget', 'warn', 'Its job or customer has used up the processor time for this period'],
  database: ['database', 'warn', 'Its handler’s database has no free connection, or does not answer'], turn: ['turn', '', 'There is no free slot, or its handler has reached its concurrency or rate limit']};

// A message that waits for room is only looked at again at its time.
const hasTime = (w) => known(w.until) && !['limit', 'budget', 'database', 'debounce', 'turn'].includes(w.why);
const inTime = (t) => (new Date(t) > now() ? `in ${length(new Date(t) - now())}` : 'any moment');
const waitText = (w) => w.why === 'running' ? `It has been running on ${w.worker} for ${age(w.since)}, in attempt ${w.attempt}.`
  : reason(w) === 'signal' ? ['It waits for the signal ', el('code', {}, w.awaits), ' until ', when(w.until), '.'] : [`It is waiting. ${whys[w.why][2]}.`, hasTime(w) ? [' It will run at ', when(w.until), ' or soon after.'] : known(w.since) && [' It has waited since ', when(w.since), '.']];

async function waitingView(show, _, params) {
  const most = 1000, shown = 200, chosen = new Set(), keyOf = (w) => [w.queue, w.id, w.ticket].join(' ');
  const filter = Object.fromEntries(['queue', 'job', 'customer', 'text', 'why', 'nobody'].map((name) => [name, params.get(name)]));
  let items = [], silent, full = false, asked = 0;
  const timeouts = new Map((await api(address('/v1/setup', {limit: 1000, search: filter.job}))).handlers.map((h) => [h.job, h.timeout_ms]));
  const time = (w) => (w.why === 'running' ? [`for ${age(w.since)}`, timeouts.has(w.job) && muted(`, timeout ${length(timeouts.get(w.job))}`)]
    : reason(w) === 'signal' ? [el('code', {title: w.awaits}, clip(w.awaits)), ' until ', when(w.until)]
      : hasTime(w) ? el('span', {title: w.until}, 'runs ' + inTime(w.until)) : ['since ', when(w.since)]);
  const box = (label, some) => el('input', {type: 'checkbox', 'aria-label': label, checked: some.every((w) => chosen.has(keyOf(w))),
    onchange: (e) => { for (const w of some) if (e.target.checked) chosen.add(keyOf(w)); else chosen.delete(keyOf(w)); draw(); }});
  const row = (w, customers) => {
    const [word, kind, why] = whys[reason(w)];
    return el('tr', {key: keyOf(w)}, cell(box('choose ' + w.id, [w])), el('td', {title: why}, badge(word, kind), ' ', time(w), progressOf(w)), cell(clip(w.job)),
      customers && cell(customerLink(w.customer, '#/waiting', filter)), cell(w.queue), cell(w.worker),
      num(w.attempt), cell(messageLink(w.id, w.queue)), prose(!w.awaits && (w.summary || firstLine(w.error))), el('td', {class: 'actions'}, steer(w, refresh)));
  };
  const search = (e) => { e.preventDefault(); location.hash = address('#/waiting', {...filter, text: e.target.elements.text.value.trim()}); };
  const list = () => {
    const rows = items.slice(0, shown), picked = items.filter((w) => chosen.has(keyOf(w))), customers = items.some((w) => w.customer);
    const heads = [[box('choose all shown messages', rows)], ['State'], ['Job'], customers && ['Customer'], ['Queue', 'minor'], ['Host', 'minor'],
      ['Attempts', 'number minor', 'Runs that have begun'], ['Message'], ['Last error'], ['']].filter(Boolean);
    return [waitingGroups(items, filter, refresh),
      el('div', {key: 'bar', class: 'slot'}, picked.length ? cancelButton(picked, (n) => `Cancel ${n} chosen`, refresh) : cancelButton(items, (n) => `Cancel these ${n}`, refresh),
        items.length > shown && muted(`Showing ${count(shown)} of ${count(items.length)}.`)),
      table('Unfinished', heads, rows.map((w) => row(w, customers)))];
  };
  const limits = [filter.customer && `of ${filter.customer}`, filter.nobody && 'without a known customer', filter.queue && `in ${filter.queue}`, filter.why && `in the state \u201c${whys[filter.why]?.[0] || filter.why}\u201d`].filter(Boolean);
  const draw = () => show(heading(filter.job ? `Unfinished: ${clip(filter.job)}` : 'Unfinished'),
    el('div', {key: 'filters', class: 'filters'}, el('form', {onsubmit: search},
      el('label', {}, 'Search', el('input', {name: 'text', type: 'search', placeholder: 'id, customer, signal or error, then Enter', value: filter.text, autocomplete: 'off'})))),
    (limits.length > 0 || filter.job) && only(limits.join(', ') || 'of this job', '#/waiting'), unanswered(silent),
    items.length ? list() : empty(Object.values(filter).some(Boolean) ? 'No unfinished messages match.' : 'The hosts know no unfinished messages.'),
    el('p', {class: 'muted'}, `The queues have ${many(sum(overview.queues.map((s) => s.depth)), 'unfinished message')}. This list has ${full ? `at most the first ${count(most)}` : 'those'} that a host has received, and delayed ones.`), backlogLinks(filter.queue),
    el('p', {}, el('a', {href: address('#/signals', {queue: filter.queue})}, 'Signals that were sent')));
  const refresh = async () => {
    asked = Date.now();
    ({items, silent} = await api(address('/v1/waiting', {...filter, why: '', nobody: '', limit: most})));
    full = items.length === most;
    items = items.filter((w) => (!filter.why || reason(w) === filter.why) && !(filter.nobody && w.customer));
    draw();
  };
  await refresh();
  const live = paced(refresh, 30000);
  const follow = paced(refresh, 5000);
  return () => {
    draw();
    if (items.some((w) => w.progress)) return follow();
    if (Date.now() - asked >= 5000) return live();
  };
}
